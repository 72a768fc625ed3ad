"""Runs the HTTP/1.1 conformance cases.

    python3 -B -m tests.system.wire.run [GROUP...]
        Tests the binary in ONCEGATE_BIN on a pass-through route and a keyed route. Exits with 1 if a case fails.

    python3 -B -m tests.system.wire.run --proxy HOST:PORT --upstream-port N [GROUP...]
        Tests a local proxy that forwards all requests to 127.0.0.1:N. Prints each result and the totals per level.

All groups run by default. `--only ID` selects a single case, and `--list` lists the cases without running them."""

import argparse
import collections
import importlib
import json
import pathlib
import shutil
import sys
import tempfile

from tests.harness.ports import free_port
from tests.harness.proxy import Oncegate
from tests.harness.waiting import DEFAULT_TIMEOUT
from tests.system.wire.recorder import Recorder
from tests.system.wire.runner import Runner

GROUPS = sorted(path.stem.removeprefix("cases_") for path in pathlib.Path(__file__).parent.glob("cases_*.py"))
SANITIZER_MARKERS = ("AddressSanitizer", "LeakSanitizer", "ThreadSanitizer", "runtime error:")
EXTERNAL_TIMEOUT = 1.0


def load_cases(groups, only):
    """Returns the (group, case) pairs of `groups`, restricted to the IDs in `only` if it is not empty."""
    cases = [(group, case) for group in groups
             for case in importlib.import_module(f"tests.system.wire.cases_{group}").CASES]
    duplicates = [name for name, count in collections.Counter(case.id for _, case in cases).items() if count > 1]
    assert not duplicates, f"duplicate case IDs: {duplicates}"
    return [(group, case) for group, case in cases if not only or case.id in only]


def configuration(directory, upstream_port, http1_port):
    upstream = f"http://127.0.0.1:{upstream_port}"
    policy = {"key": {"required": True}, "scope": ["route"], "ttl": "1h"}
    return {
        # Each thread has its own upstream pool, so connection reuse is predictable only with a single thread.
        "server": {"threads": 1, "limits": {"request_head": "64KiB", "request_body": "1MiB"},
                   "timeouts": {"drain": "2s"},
                   "listeners": [{"bind": f"127.0.0.1:{http1_port}", "protocols": ["http1"]}]},
        "store": {"url": f"sqlite:{directory}/records.db"},
        "upstreams": {"app": {"servers": [upstream]}},
        "routes": [{"name": "keyed", "match": {"methods": ["POST"], "path": "/keyed/**"}, "upstream": "app",
                    "idempotency": policy},
                   {"name": "plain", "match": {"path": "/**"}, "upstream": "app"}],
    }


def run_oncegate(cases):
    """Starts Oncegate, runs the cases and returns the number of failures."""
    directory = tempfile.mkdtemp(prefix="oncegate-wire-")
    recorder = Recorder(DEFAULT_TIMEOUT)
    http1_port = free_port()
    proxy = Oncegate(directory, configuration(directory, recorder.port, http1_port))
    failed = 0
    try:
        proxy.start()
        default, http1_only = (Runner(port, recorder, DEFAULT_TIMEOUT, is_oncegate=True)
                               for port in (proxy.port, http1_port))
        for group, case in cases:
            runner = http1_only if case.id == "http2-preface" else default  # The default listener accepts the preface.
            for keyed in (False, True) if case.has_key() and case.keyed is not None else (False,):
                errors = runner.run(case, keyed)
                failed += bool(errors)
                if errors:
                    route = "keyed" if keyed else "pass-through"
                    print(f"FAILED {group} {case.id} ({route} route; {case.source}; {case.level})")
                    print("\n".join(f"  {error}" for error in errors), flush=True)
            if not proxy.running():
                print(f"FAILED the proxy exited during {case.id}\n{proxy.stderr_text()[-6000:]}")
                return failed + 1
        exit_error = proxy.stop()
        log = proxy.stderr_text()
        exit_error = exit_error or next((marker for marker in SANITIZER_MARKERS if marker in log), None)
        if exit_error:
            print(f"FAILED {exit_error}\n{log[-6000:]}")
        return failed + bool(exit_error)
    finally:
        proxy.stop()
        recorder.stop()
        shutil.rmtree(directory, ignore_errors=True)


def run_external(cases, address, upstream_port, verbose):
    host, _, port = address.rpartition(":")
    assert host in ("127.0.0.1", "localhost"), "--proxy must be a loopback address"
    recorder = Recorder(EXTERNAL_TIMEOUT, upstream_port)
    runner = Runner(int(port), recorder, EXTERNAL_TIMEOUT, is_oncegate=False)
    counts = collections.Counter()
    for group, case in cases:
        errors = runner.run(case, keyed=False)
        counts[case.level, bool(errors)] += 1
        print(f"{'failed' if errors else 'passed'}  {case.level:6}  {group:18} {case.id:45} {case.source:40} "
              f"{errors[0] if errors else ''}")
        if errors and verbose:
            print("\n".join(f"    {error}" for error in errors[1:]))
    recorder.stop()
    for level in ("MUST", "SHOULD", "STRICT"):
        print(f"{level:6} {counts[level, False]} passed, {counts[level, True]} failed")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("groups", nargs="*", metavar="GROUP", help=" ".join(GROUPS))
    parser.add_argument("--proxy", metavar="HOST:PORT")
    parser.add_argument("--upstream-port", type=int, metavar="N")
    parser.add_argument("--only", action="append", metavar="ID")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--verbose", action="store_true", help="with --proxy: show the bytes of failed cases")
    args = parser.parse_args()
    cases = load_cases(args.groups or GROUPS, args.only)
    if args.list:
        for group, case in cases:
            print(json.dumps({"group": group, "id": case.id, "source": case.source, "level": case.level}))
        return 0
    if args.proxy:
        run_external(cases, args.proxy, args.upstream_port, args.verbose)
        return 0
    failed = run_oncegate(cases)
    print(f"{len(cases)} cases, {failed} failures")
    return 1 if failed or not cases else 0


if __name__ == "__main__":
    sys.exit(main())
