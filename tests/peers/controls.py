"""Checks that every case can fail, by running it against an nginx that is configured to violate it."""

import contextlib
import sys
import tempfile

from tests.harness.upstream import RecordingUpstream
from tests.harness.waiting import DEFAULT_TIMEOUT
from tests.peers import cases_crashes
from tests.peers import cases_forwarding as forwarding
from tests.peers import cases_retries as retries
from tests.peers.case import Fixture
from tests.peers.definitions import nginx
from tests.peers.run import GROUPS, run_case

FIXED_RESPONSE = "return 201 x;"
CACHE = "proxy_cache all; proxy_cache_methods POST; proxy_cache_valid any 1h; proxy_ignore_headers Set-Cookie;"

# Maps a case to the directives that violate it and to a part of the expected message. The other cases must notice that
# nginx executes every request.
CONTROLS = {
    forwarding.request_body: ("proxy_set_body x;", "JSON changed"),
    forwarding.no_body_and_empty_body: ("proxy_set_body x;", "a framing header was added"),
    forwarding.target: ("rewrite ^ /other break;", "changed to /other"),
    forwarding.request_fields: ("proxy_set_header X-Repeat 1;", "x-repeat"),
    forwarding.long_fields: ("proxy_set_header X-Long x;", "was not forwarded"),
    forwarding.status_codes: (FIXED_RESPONSE, "returned 201"),
    forwarding.response_bodies: (FIXED_RESPONSE, "changed"),
    forwarding.response_fields: ("proxy_hide_header Link;", "link"),
    forwarding.header_case_and_order: ("", "header order changed"),
    forwarding.date: ("", "replaced the `Date`"),
    forwarding.responses_without_body: ('proxy_set_header If-None-Match "";', "304"),
    forwarding.early_hints: ("return 201 ok;", "was dropped"),
    forwarding.trailers: ("add_header X-Trailer 1;", "were merged"),
    forwarding.truncated_response: (FIXED_RESPONSE, "presented as complete"),
    forwarding.sent_once: ("proxy_next_upstream error non_idempotent;", "executed 2 times"),
    retries.same_fields: (CACHE + "add_header X-Order $request_id;", "x-order"),
    retries.same_lines: (CACHE + "add_header X-Order $request_id;", "x-order"),
    retries.different_body: (CACHE, "the result of the first request"),
    retries.two_callers: (CACHE, "the first caller's response"),
}


class FaultyNginx(nginx.Definition):
    timeout = DEFAULT_TIMEOUT
    store_outage = contextlib.nullcontext

    def __init__(self, directory, upstream_port, directives):
        super().__init__(directory, upstream_port)
        server = nginx.SERVER.replace("location / {", "location / {" + directives)
        self.files = {"nginx.conf": nginx.configuration("proxy_cache_path cache keys_zone=all:1m;" + server)}


def fails_as_expected(case):
    directives, expected = CONTROLS.get(case.run, ("", "executed"))
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as cleanup:
        upstream = RecordingUpstream()
        cleanup.callback(upstream.stop)
        peer = FaultyNginx(directory, upstream.port, directives).start()
        cleanup.callback(peer.stop)
        failure = run_case(case, Fixture(peer, upstream))
    is_expected = expected in (failure or "")
    print("ok    " if is_expected else "FAILED", case.name, failure, sep="  ")
    return is_expected


if __name__ == "__main__":
    cases_crashes.RECOVERY_SECONDS = 3  # Three cases wait this long for a change that nginx never makes.
    results = [fails_as_expected(case) for _, cases in GROUPS for case in cases]
    sys.exit(0 if all(results) else 1)
