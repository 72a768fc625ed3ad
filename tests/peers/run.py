"""Runs the same test cases against Oncegate and other proxies.

    python3 -B -m tests.peers.run [--with debian] [--with node] [PEER...]
        PEER is a name from --list or the path of a definition. By default, all available peers are tested.
    python3 -B -m tests.peers.run --proxy HOST:PORT --upstream-port N [--keyed]
        Tests a running local proxy that forwards all requests to 127.0.0.1:N.

Set ONCEGATE_BIN to the Oncegate binary. Exits with 1 if Oncegate fails a case or a requested peer cannot run."""

import argparse
import importlib.util
import os
import shlex
import shutil
import sys
import tempfile

from tests.harness.http import ProtocolError, response_bytes
from tests.harness.upstream import RecordingUpstream
from tests.peers import cases_crashes
from tests.peers import cases_forwarding
from tests.peers import cases_retries
from tests.peers import install
from tests.peers import table
from tests.peers.case import CaseFailure, Fixture
from tests.peers.peer import Peer

HERE = os.path.dirname(os.path.abspath(__file__))
GROUPS = (("Forwarding", cases_forwarding.CASES), ("Retries", cases_retries.CASES),
          ("Crashes and store outages", cases_crashes.CASES))
DEFINITIONS = os.path.join(HERE, "definitions")
DEFAULT_RESPONSE = response_bytes(201, b'{"id":"pay_1"}', [("Content-Type", "application/json")])


class ExternalPeer(Peer):
    """A proxy that is already running (--proxy)."""

    def __init__(self, address, keyed):
        host, _, port = address.rpartition(":")
        assert host in ("127.0.0.1", "localhost"), "--proxy must be a loopback address"
        self.name, self.port, self.keyed = address, int(port), keyed


def peer_names():
    found = (name.removesuffix(".py") for name in os.listdir(DEFINITIONS) if name.endswith(".py"))
    return sorted(found, key=lambda name: (not name.startswith("oncegate"), name))


def load_definition(name):
    path = name if name.endswith(".py") else os.path.join(DEFINITIONS, f"{name}.py")
    spec = importlib.util.spec_from_file_location("definition", path)
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    unknown = set(module.Definition.notes) - {case.name for _, cases in GROUPS for case in cases}
    assert not unknown, f"{name} has notes for unknown cases: {unknown}"
    return module.Definition


def prepare(peer_class, installers):
    """Installs missing Debian packages if `installers` allows it. Returns a reason to skip the peer, or None."""
    packages = install.missing_packages(peer_class)
    if packages and "debian" not in installers:
        return f"needs {' '.join(packages)} (--with debian)"
    if peer_class.npm and "node" not in installers:
        return "needs packages from npm (--with node)"
    if packages:
        install.install_debian(packages)
    return None


def run_cases(peer, upstream):
    results = {}
    for _, cases in GROUPS:
        for case in cases:
            if case.applies_to(peer):
                failure = results[case.name] = run_case(case, Fixture(peer, upstream))
                verdict = ("ok    ", case.name) if failure is None else ("FAILED", case.name, failure)
                print(f"{peer.name:24}", *verdict, sep="  ", flush=True)
    return table.PeerReport(peer, peer.version(), results)


def run_case(case, fixture):
    """Returns the failure message, or None if the case passes."""
    fixture.upstream.clear_queued_responses()
    fixture.upstream.respond_with(DEFAULT_RESPONSE)
    try:
        case.run(fixture)
        return None
    except TimeoutError:
        return f"no response within {fixture.peer.timeout:.0f} s"
    except (OSError, ProtocolError) as error:
        return f"connection failed: {error}"
    except (CaseFailure, AssertionError) as failure:
        return str(failure).splitlines()[0]


def run_peer(peer_class):
    directory = tempfile.mkdtemp(prefix="oncegate-peer-")
    os.chmod(directory, 0o777)  # Some peers run as a different user.
    upstream = RecordingUpstream()
    peer = None
    try:
        if peer_class.npm:
            install.install_npm(peer_class.npm, directory)
        peer = peer_class(directory, upstream.port)
        peer.start()
        return run_cases(peer, upstream)
    finally:
        upstream.stop()
        error = peer and peer.stop()
        shutil.rmtree(directory, ignore_errors=True)
        assert not error, error


def run_peers(args):
    """Returns (list of PeerReport, whether all requested peers ran)."""
    reports, all_ran = [], True
    for name in args.peers or peer_names():
        peer_class = load_definition(name)
        if reason := prepare(peer_class, args.installers):
            print(f"{peer_class.name} skipped: {reason}")
            all_ran = all_ran and not args.peers
        else:
            reports.append(run_peer(peer_class))
    return reports, all_ran


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("peers", nargs="*", metavar="PEER")
    parser.add_argument("--with", dest="installers", action="append", choices=("debian", "node"), default=[],
                        help="allow installing packages from this source")
    parser.add_argument("--proxy", metavar="HOST:PORT")
    parser.add_argument("--upstream-port", type=int, metavar="N")
    parser.add_argument("--keyed", action="store_true", help="with --proxy: the proxy supports Idempotency-Key")
    parser.add_argument("--markdown", metavar="FILE", help="replace the Results section of FILE")
    parser.add_argument("--list", action="store_true")
    args = parser.parse_args()
    if args.list:
        print("\n".join(peer_names()))
        return 0
    if args.proxy:
        peer = ExternalPeer(args.proxy, args.keyed)
        reports, all_ran = [run_cases(peer, RecordingUpstream(port=args.upstream_port))], True
    else:
        reports, all_ran = run_peers(args)
    print("\n".join(report.summary() for report in reports))
    if args.markdown:
        command = shlex.join(["python3", "-B", "-m", "tests.peers.run", *sys.argv[1:]])
        table.write(args.markdown, GROUPS, reports, command)
    failed = [report for report in reports if report.peer.must_pass and any(report.results.values())]
    return 1 if failed or not all_ran or not reports else 0


if __name__ == "__main__":
    sys.exit(main())
