"""Tests each check of `oncegate verify`, its requests and its output.

A scripted server supplies the responses that a correct deployment does not send.
"""

import gzip
import pathlib
import re
import shlex
import subprocess
import threading
import time
import uuid

import pytest

from tests.harness.cases import SystemCase
from tests.harness.http import response_bytes
from tests.harness.mounts import LIBC
from tests.harness.processes import spawn
from tests.harness.proxy import binary, run_command
from tests.harness.tls_case import TlsCase
from tests.harness.upstream import CLOSE, RESET, Gate
from tests.harness.verify import RunsVerify, entries
from tests.harness.waiting import DEFAULT_TIMEOUT

pytestmark = pytest.mark.early

SECRET = "hunter2"
REQUEST = "-H", f"Authorization: Bearer {SECRET}-alice", "--json", '{"amount":100}'
CHANGED = "--changed-body", '{"amount":200}'
REFRESHED = "--refreshed-credential", f"Authorization: Bearer {SECRET}-refreshed"
OTHER_CALLER = "--other-caller", f"Authorization: Bearer {SECRET}-bob"

BODY = f'{{"token":"{SECRET}"}}'.encode()
MARKER = "Idempotent-Replayed", "true"
GZIP = "Content-Encoding", "gzip"


def response(status, *fields, body=BODY):
    return response_bytes(status, body, [("Set-Cookie", f"session={SECRET}"), *fields], reason=SECRET)


CREATED, REPLAY = response(201), response(201, MARKER)
COMMITTED = response(201, ("Idempotency-Receipt", "committed"))
# The responses of a protected deployment, in the order of the checks in all_checks().
PROTECTED = CREATED, REPLAY, response(422), REPLAY, CREATED, REPLAY, CREATED, COMMITTED, COMMITTED
MS_BIND, MNT_DETACH = 0x1000, 2


class VerifyCase(RunsVerify, SystemCase):
    def setUp(self):
        super().setUp()
        self.server = self.upstream(COMMITTED)
        self.url = f"http://127.0.0.1:{self.server.port}"

    def verify(self, *arguments, **options):
        """Also asserts that the output has no credential from a request or a response."""
        result = super().verify(*arguments, **options)
        self.assertNotIn(SECRET, result.stdout + result.stderr)
        return result

    def scripted(self, responses, *options, request=REQUEST, retries=1, target=f"/pay/{SECRET}?token={SECRET}"):
        """Runs the command, and asserts that it sends one request for each response, which is a step or a tuple."""
        self.server.requests.clear()
        for steps in responses:
            self.server.respond_once(*(steps if isinstance(steps, tuple) else [steps]))
        result = self.verify(self.server, *request, "--retries", retries, *options, target=target)
        self.assertEqual(self.server.hits(), len(responses), result)
        return result

    def all_checks(self):
        return *CHANGED, *REFRESHED, *OTHER_CALLER, "--service-url", self.url

    def file(self, name, content):
        path = pathlib.Path(self.directory, name)
        path.write_bytes(content)
        return path


class WithProxy(VerifyCase):
    def start(self, **policy):
        return self.proxy(self.config(self.server, {"scope": ["caller"], **policy}))

    def test_protected_route_passes_with_a_notice_for_a_refused_token(self):
        result = self.verify(self.start(), *REQUEST, *CHANGED, *REFRESHED, *OTHER_CALLER)
        self.assert_passes(result, "The first request succeeds (201)", "10 of 10", "changed body is refused (422",
                           "refreshed credential is refused (409", "Notice", "key that is not a UUID is refused (409",
                           "other caller receives no replay")
        self.assertEqual(self.server.hits(), 2)

    def test_refreshed_token_executes_again_if_the_policy_declares_static_tokens(self):
        proxy = self.start(credentials={"identity": "static_token"})
        result = self.verify(proxy, *REQUEST, *REFRESHED, *OTHER_CALLER, "--key-template", "order-{random}")
        self.assert_fails(result, "refreshed credential", "executed again", "credentials.identity")
        self.assertEqual(self.server.hits(), 2)
        self.assert_fails(self.verify(proxy, *REQUEST, *REFRESHED), "key that is not a UUID", "executed again")
        self.assertEqual(self.server.hits(), 5)

    def test_route_may_accept_only_uuids(self):
        result = self.verify(self.start(key={"pattern": "[0-9a-f-]{36}"}), *REQUEST, *REFRESHED)
        self.assert_passes(result)
        self.assertIn("a key that is not a UUID (the request received 400)", "".join(entries(result, "skip")))

    def test_uuid_is_recommended_only_if_the_key_is_not_random(self):
        refused = response(409, body=b'{"type":"https://example.com/errors#credentials-mismatch"}')
        for template, body, has_notice in ((None, "{uuid}", False), ('"{uuid}"', "a", False),
                                           ("{uuid}", "{uuid}", True), ("order-{random}", "a", True)):
            options = ("--key-template", template) if template else ()
            result = self.scripted([CREATED, REPLAY, refused], *OTHER_CALLER, *options, request=(*REQUEST[:3], body))
            self.assert_passes(result, "credentials-mismatch")
            self.assertEqual("UUID" in result.stdout, has_notice, result)

    def test_refreshed_replay_may_have_another_body(self):
        self.server.respond_once(response(201, ("Location", "/pay/1")))
        self.server.respond_with(response(200, body=b"settled"))
        self.assert_passes(self.verify(self.start(replay={"mode": "refresh"}), *REQUEST, "--retries", 1))
        self.assertEqual([request.method for request in self.server.requests], ["POST", "GET"])

    def test_asynchronous_delivery_is_reported_as_unsupported(self):
        self.server.respond_with(Gate())
        result = self.verify(self.start(delivery="async", scope=["route"]), "--json", "{}")
        self.assert_inconclusive(result, "202", "Asynchronous delivery is not supported")


@pytest.mark.full
@pytest.mark.every_build
class Checks(VerifyCase):
    def test_first_request_must_succeed_and_not_be_a_replay(self):
        for first, cause in ((REPLAY, "replay"), (response(400), "400"), (response(404), "404")):
            self.assert_fails(self.scripted([first], *self.all_checks()), "The first request", cause)

    def test_retry_needs_the_marker_and_the_same_status_and_body(self):
        for retry, cause in ((CREATED, "not a replay"), (response(201, (MARKER[0], "false")), "not a replay"),
                             (response(409), "409"), (response(200, MARKER), "status"),
                             (response(201, MARKER, body=b"other"), "body"),
                             (response(201, MARKER, GZIP, body=gzip.compress(b"other")), "body"),
                             (response(201, MARKER, ("Idempotency-Refreshed", "false"), body=b"other"), "body")):
            with self.subTest(retry):
                result = self.scripted([CREATED, REPLAY, retry], *self.all_checks(), retries=3)
                self.assert_fails(result, "Retry 2 of 3", cause)

    def test_retry_may_have_another_encoding_and_other_headers(self):
        self.assert_passes(self.scripted([
            response(201, GZIP, ("ETag", '"1"'), ("Location", "/1"), body=gzip.compress(BODY, mtime=1)),
            response(201, GZIP, MARKER, body=gzip.compress(BODY, mtime=2)),
            response(201, ("idempotent-replayed", "true"), ("ETag", '"2"'), ("Content-Type", "text/plain"))],
            retries=2))

    def test_replay_of_202_or_204_passes(self):
        for status in (202, 204):
            self.assert_passes(self.scripted([response(status, body=b""), response(status, MARKER, body=b"")]))

    def test_changed_body_must_be_refused_or_replayed(self):
        for last in (response(400), response(409), response(422), REPLAY):
            self.assert_passes(self.scripted([CREATED, REPLAY, last], *CHANGED), "changed body")
        for last in (CREATED, response(404)):
            self.assert_fails(self.scripted([CREATED, REPLAY, last], *self.all_checks()), "changed body")

    def test_refreshed_credential_must_not_reach_the_service(self):
        self.assert_passes(self.scripted([CREATED, REPLAY, REPLAY, CREATED, REPLAY], *REFRESHED), "refreshed credential")
        for last in (CREATED, response(422)):
            self.assert_fails(self.scripted([*PROTECTED[:3], last], *self.all_checks()), "refreshed credential")
            self.assert_fails(self.scripted([*PROTECTED[:5], last], *self.all_checks()), "not a UUID")

    def test_other_caller_may_execute_but_must_not_receive_the_replay(self):
        self.assert_passes(self.scripted([CREATED, REPLAY, CREATED], *OTHER_CALLER), "other caller")
        self.assert_fails(self.scripted([*PROTECTED[:6], REPLAY], *self.all_checks()), "other caller", "replay")

    def test_error_that_a_gateway_may_have_sent_to_the_other_caller_has_a_notice(self):
        self.assert_passes(self.scripted([CREATED, REPLAY, response(400)], *OTHER_CALLER), "credential is valid")

    def test_both_attempts_at_the_service_must_succeed_with_a_receipt(self):
        for attempts in ([CREATED], [response(201, ("Idempotency-Receipt", "not-saved"))], [COMMITTED, CREATED],
                         [COMMITTED, response(409, ("Idempotency-Receipt", "committed"))]):
            with self.subTest(attempts):
                self.assert_fails(self.scripted([CREATED, REPLAY, *attempts], "--service-url", self.url), "`once`")

    def test_attempts_with_different_bodies_have_a_notice(self):
        receipt = "Idempotency-Receipt", "committed"
        for body, has_notice in ((b"pay_3", True), (b"pay_2", False)):
            attempts = response(201, receipt, body=b"pay_2"), response(201, receipt, GZIP, body=gzip.compress(body))
            result = self.scripted([CREATED, REPLAY, *attempts], "--service-url", self.url)
            self.assert_passes(result)
            self.assertEqual("Notice: the bodies of the two attempts differ" in result.stdout, has_notice, result)

    def test_count_command_times_out(self):
        # A surviving child process would keep standard error open, so that verify() would not return.
        for command in ("sleep 100 | cat", "echo 1; exec >&-; sleep 100"):
            result = self.verify(self.server, "--max-time", 0.2, "--count-command", command)
            self.assert_inconclusive(result, "count command", "timed out", "--max-time")
        self.assertEqual(self.server.hits(), 0)

    def with_counts(self, *counts, rollback=(response(500), COMMITTED)):
        """Runs all checks. The count is 7 at first, and each request sets the next value.

        `rollback` has the responses in the rollback check. The other responses are correct."""
        def step(count, reply):
            def respond(_):
                self.file("count", b" %d\n" % count)
                return reply

            return respond

        command = shlex.join(["cat", str(self.file("count", b"7"))])
        return self.scripted(list(map(step, counts, [*PROTECTED, *rollback])), *self.all_checks(),
                             "--count-command", command, "--check-rollback")

    def test_count_must_rise_with_the_first_request_and_with_no_repeat(self):
        result = self.with_counts(8, 8, 8, 8, 9, 9, 10, 11, 11, 11, 12)
        self.assert_passes(result, "raises the count", "was 7 before this request, and 8 after it")
        self.assertEqual(entries(result, "skip"), [])
        for counts, subject in (([7], "first request"), ([8, 9], "Retry 1"), ([8, 8, 9], "changed body"),
                                ([8, 8, 8, 9], "refreshed credential"), ([8, 8, 8, 8, 9, 10], "not a UUID"),
                                ([8, 8, 8, 8, 9, 9, 9, 10, 11], "second attempt")):
            self.assert_fails(self.with_counts(*counts), subject, "count")

    def test_rollback_needs_a_5xx_with_an_unchanged_count_and_a_successful_control(self):
        earlier = 8, 8, 8, 8, 9, 9, 9, 10, 10
        for count in (9, 11):
            self.assert_fails(self.with_counts(*earlier, count), "another connection")
        self.assert_fails(self.with_counts(*earlier, 10, 10), "control", "did not raise the count")
        for reply in (COMMITTED, response(303), response(409)):
            self.assert_inconclusive(self.with_counts(*earlier, 10, rollback=[reply]), "request of the rollback")
        for reply in (response(409), response(500)):
            self.assert_inconclusive(self.with_counts(*earlier, 10, 10, rollback=[response(500), reply]), "control")

    def test_nothing_is_sent_if_the_count_command_fails(self):
        for command in ("echo 1; false", "true", "echo 1 2", f"echo {SECRET}"):
            self.assert_inconclusive(self.scripted([], "--count-command", command), "count command")

    def test_authentication_rate_limit_and_server_errors_are_inconclusive_in_each_check(self):
        for passed in range(len(PROTECTED)):
            for status in (401, 403, 429, 500 + passed):
                with self.subTest(passed=passed, status=status):
                    result = self.scripted([*PROTECTED[:passed], response(status)], *self.all_checks())
                    self.assert_inconclusive(result, str(status))


class Requests(VerifyCase):
    def sent(self, header):
        return [request.get(header) for request in self.server.requests]

    def test_each_run_has_a_new_uuid_and_a_new_operation_id(self):
        values = set()
        for _ in range(2):
            self.assert_passes(self.scripted(PROTECTED, *self.all_checks()))
            key, operation = self.sent("Idempotency-Key")[0], self.sent("Idempotency-Operation")[-1]
            self.assertEqual(self.sent("Idempotency-Key")[:4], [str(uuid.UUID(key, version=4))] * 4)
            plain = self.sent("Idempotency-Key")[4]
            self.assertRegex(plain, "^[0-9a-f]{32}$")
            self.assertEqual(self.sent("Idempotency-Key")[5:7], [plain, key])
            self.assertEqual(self.sent("Idempotency-Operation"), [None] * 7 + [operation] * 2)
            values |= {key.replace("-", ""), plain, operation}
        self.assertEqual(len(values), 6)

    def test_key_from_a_template_in_a_named_header(self):
        self.scripted([CREATED, REPLAY], "--key-header", "X-Key", "--key-template", "order-{random}",
                      request=("-d", "order-{random}"), target="/order-{random}")
        key = self.sent("X-Key")[0]
        self.assertRegex(key, r"^order-\d+$")
        self.assertEqual([(sent.key, sent.get("X-Key"), sent.target, sent.body) for sent in self.server.requests],
                         [(None, key, f"/{key}", key.encode())] * 2)

    def test_each_check_changes_only_its_part_of_the_request(self):
        headers = self.file("headers", b"X-Tenant: a, b\r\nAccept:\n")
        self.scripted(PROTECTED, *self.all_checks(), "-X", "PUT", "-H", f"@{headers}", "--service-header", "X-User: 1",
                      target="/a%2Fb?c=d")
        self.assertEqual({(sent.method, sent.target, sent.get("X-Tenant"), sent.get("Accept"))
                          for sent in self.server.requests}, {("PUT", "/a%2Fb?c=d", "a, b", None)})
        self.assertEqual([token.partition("-")[2] for token in self.sent("Authorization")],
                         ["alice"] * 3 + ["refreshed", "alice", "refreshed", "bob", "alice", "alice"])
        self.assertEqual([sent.body.decode() for sent in self.server.requests],
                         [REQUEST[-1]] * 2 + [CHANGED[-1]] + [REQUEST[-1]] * 6)
        self.assertEqual(self.sent("X-User"), [None] * 7 + ["1"] * 2)

    @pytest.mark.full
    @pytest.mark.every_build
    def test_body_is_sent_as_curl_would_send_it(self):
        text, data = self.file("text", b"a=1\r\n&b=2\n"), self.file("data", bytes(range(256)))
        cases = [(("--json", body), body.encode()) for body in ("{}", "[]", "[1,2]", "[[11]]", '"a"', "-1", "")]
        cases += [(("-d", "a=1", "-d", "b=2"), b"a=1&b=2"), (("-d", f"@{text}"), b"a=1&b=2"),
                  (("--data-binary", f"@{data}"), bytes(range(256))), (("--data-raw", "@a"), b"@a")]
        for request, body in cases:
            with self.subTest(request):
                self.scripted([CREATED, REPLAY, REPLAY], "--changed-body", "[3,4]", request=request)
                self.assertEqual([sent.body for sent in self.server.requests], [body, body, b"[3,4]"])
                subtype = "json" if request[0] == "--json" else "x-www-form-urlencoded"
                self.assertEqual(self.sent("Content-Type"), [f"application/{subtype}"] * 3)

    def test_curl_credentials_are_sent_and_replaced(self):
        request = "-u", "Aladdin:open sesame", "-b", f"a={SECRET}", "--cookie", "b=2"
        basic, cookie = "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==", f"a={SECRET}; b=2"  # RFC 7617, section 2
        self.assert_passes(self.scripted([CREATED, REPLAY, REPLAY, CREATED, REPLAY, CREATED],
                                         "--refreshed-credential", "Cookie: a=3",
                                         "--other-caller", "Authorization: Basic Yjo=", request=request))
        self.assertEqual(self.sent("Authorization"), [basic] * 5 + ["Basic Yjo="])
        self.assertEqual(self.sent("Cookie"), [cookie, cookie, "a=3", cookie, "a=3", cookie])

    def test_curl_flags_follow_no_redirect_and_print_no_credential(self):
        self.server.respond_with(response(307, ("Location", f"{self.url}/{SECRET}")))
        for words in (("-sS", "-L", "--url"), ("-sSLvvi",), ("-sXPUT",), ("-sH", REQUEST[1]), (f"-vu{SECRET}:",),
                      ("-b", f"a={SECRET}"), ("--silent", "--show-error", "--verbose", "--include", "--location")):
            self.server.requests.clear()
            result = run_command("verify", *words, self.url)
            self.assert_inconclusive(result, "not followed")
            self.assertNotIn(SECRET, result.stdout + result.stderr)
            self.assertEqual(self.server.hits(), 1)

    def test_last_retry_comes_more_than_a_second_later(self):
        times = []

        def respond(_):
            times.append(time.monotonic())
            return CREATED if len(times) == 1 else REPLAY

        self.server.respond_with(respond)
        self.assert_passes(self.verify(self.server, "--retries", 1))
        self.assertGreater(times[-1] - times[0], 1)

    def test_each_retry_is_identical_and_has_a_new_connection(self):
        threads = set()  # The server has one thread for each connection.

        def note_thread(_):
            threads.add(threading.current_thread())
            return b""

        self.assert_passes(self.scripted([(note_thread, reply) for reply in (CREATED, *[REPLAY] * 3)], retries=3))
        self.assertEqual(len(threads), 4)
        self.assertEqual(len({(sent.raw, sent.body) for sent in self.server.requests}), 1)

    def test_request_is_not_resent_after_an_unclear_result(self):
        for failure in (CLOSE, RESET, (REPLAY[:-1], CLOSE), f"{SECRET}\r\n\r\n".encode()):
            for earlier in ([], [CREATED]):
                with self.subTest(failure=failure, earlier=earlier):
                    # An ordinary client may resend a PUT (RFC 9110, section 9.2.2).
                    self.assert_inconclusive(self.scripted([*earlier, failure], "-X", "PUT"), "may have executed")

    def test_timeout_is_inconclusive(self):
        self.server.respond_with(Gate())
        self.assert_inconclusive(self.verify(self.server, *REQUEST, "--max-time", 0.2), "The first request")
        self.assertLessEqual(self.server.hits(), 1)

    def test_redirect_is_not_followed(self):
        for status in (301, 302, 303, 307, 308):
            result = self.scripted([response(status, ("Location", f"{self.url}/?token={SECRET}"))])
            self.assert_inconclusive(result, str(status), "not followed")


class Output(VerifyCase):
    def test_possible_executions_are_announced_before_the_first_request(self):
        path, seen = self.file("output", b""), []

        def read_output(_):
            seen.append(path.read_text())
            return response(400)

        self.server.respond_with(read_output)
        for options, executions in ((CHANGED, 1), (REFRESHED, 2), (OTHER_CALLER, 2), (self.all_checks(), 4)):
            with path.open("w") as output:
                command = [binary(), "verify", self.url, *REQUEST, *options]
                spawn(command, stdin=subprocess.DEVNULL, stdout=output).wait(DEFAULT_TIMEOUT)
            self.assertRegex(seen.pop(), rf"(?s)real requests.*at most {executions} of them.*execute {executions + 1}")

    def assert_not_checked(self, result, *required):
        optional = "a changed body", "a refreshed credential", "another caller", "receipts", "the count", "the rollback"
        self.assertEqual(re.findall(r"Not checked: ([\w ]+) \(", result.stdout), [*required, *optional])

    def test_checks_without_their_options_are_listed_as_not_checked(self):
        self.assert_not_checked(self.scripted([CREATED, REPLAY]))

    def test_checks_after_an_error_are_listed_as_not_checked(self):
        self.assert_not_checked(self.scripted([CLOSE], *self.all_checks(), "--count-command", "echo 1"), "retries")

    def assert_refused(self, *arguments, cause=""):
        with self.subTest(arguments):
            result = run_command(*arguments)
            self.assertEqual((result.returncode, self.server.hits()), (1, 0), result)
            self.assertRegex(result.stderr, cause or ".")
            self.assertNotIn(SECRET, result.stdout + result.stderr)

    def test_invalid_option_is_named_without_its_value(self):
        for option, value in (("--header", f"Bearer {SECRET}"), ("--header", f"X-Key: {SECRET}\x01"),
                              ("--header", f"@{self.file('token', SECRET.encode())}"),
                              ("--header", f"@{self.directory}/missing"), ("--header", f"Idempotency-Key: {SECRET}"),
                              ("--request", REQUEST[1]), ("--key-header", REQUEST[1]), ("--key-template", SECRET),
                              ("--other-caller", REQUEST[1]), ("--refreshed-credential", f"X-Key: {SECRET}"),
                              ("--changed-body", REQUEST[-1]), ("--data", SECRET), ("--retries", "0"),
                              ("--max-time", "nan"), ("--header", "Transfer-Encoding: chunked"),
                              ("--user", SECRET), ("--cookie", SECRET), ("--cookie", f"a={SECRET}\r\nb: c"),
                              ("--service-url", f"http://alice:{SECRET}@127.0.0.1")):
            self.assert_refused("verify", self.url, *REQUEST, option, value, cause=option)
        self.assert_refused("verify", self.url.replace("//", f"//alice:{SECRET}@"), cause="URL")

    def test_rollback_check_requires_the_service_and_the_count(self):
        command = "verify", self.url, "--check-rollback"
        self.assert_refused(*command, "--service-url", self.url, cause="requires --count-command")
        self.assert_refused(*command, "--count-command", "echo 1", cause="requires --service-url")

    def test_second_url_is_refused(self):
        self.assert_refused("verify", self.url, "--url", f"{self.url}/{SECRET}")
        self.assert_refused("verify", "--url", self.url, f"{self.url}/{SECRET}")

    def test_grpc_is_refused(self):
        self.assert_refused("verify", self.url, "-H", "Content-Type: application/grpc", cause="gRPC is not supported")

    def test_unknown_arguments_are_not_printed(self):
        for words in (("-U", f"alice:{SECRET}"), (f"-Ualice:{SECRET}",), (f"-kUalice:{SECRET}",),
                      (f"--oauth2-bearer={SECRET}",), ("-fH", REQUEST[1]), ("-H", "Authorization:", "Bearer", SECRET)):
            self.assert_refused("verify", self.url, *words)
            self.assert_refused("verify", *words, self.url)

    def test_arguments_after_two_hyphens_are_not_printed(self):
        self.assert_refused("verify", self.url, "--", *REQUEST)

    def test_arguments_before_the_command_are_not_printed(self):
        self.assert_refused(*REQUEST, "verify", self.url)

    def test_header_after_an_option_that_lacks_its_value_is_not_printed(self):
        for option in ("--retries", "--max-time"):
            self.assert_refused("verify", self.url, option, f"--header={REQUEST[1]}", cause=option)

    def test_password_of_a_certificate_is_not_printed(self):
        self.assert_refused("verify", self.url.replace("http", "https"), "--cert", f"a.pem:{SECRET}", cause="--cert")


@pytest.mark.isolated(mounts=True)
class SeveralAddresses(VerifyCase, TlsCase):
    """The system resolver reads a private /etc/hosts, in which app.test has the addresses 127.0.0.1 to 127.0.0.3."""

    def setUp(self):
        super().setUp()
        hosts = b"".join(b"127.0.0.%d app.test\n" % number for number in (1, 2, 3))
        for name, content in (("hosts", hosts), ("host.conf", b"multi on\n")):
            target = f"/etc/{name}".encode()
            if LIBC.mount(bytes(self.file(name, content)), target, None, MS_BIND, None) == 0:
                self.addCleanup(LIBC.umount2, target, MNT_DETACH)
        self.host = f"app.test:{self.server.port}"

    def serve_all(self, *steps):
        self.server.respond_with(*steps)
        return [self.server, *(self.upstream(*steps, port=self.server.port, host=f"127.0.0.{n}") for n in (2, 3))]

    def test_separate_store_at_any_address_fails(self):
        servers = self.serve_all(lambda _: CREATED if servers[0].hits() + servers[1].hits() == 1 else REPLAY)
        servers[2].respond_with(CREATED)
        self.assert_fails(run_command("verify", f"http://{self.host}", "--retries", 1), "not a replay", "went to 127.")
        self.assertEqual({sent.get("Host") for server in servers for sent in server.requests}, {self.host})

    def test_request_is_not_resent_to_another_address(self):
        servers = self.serve_all(RESET)
        self.assert_inconclusive(run_command("verify", f"http://{self.host}"), "may have executed")
        self.assertEqual(sum(server.hits() for server in servers), 1)

    def test_each_address_of_the_service_receives_an_attempt(self):
        servers, public = self.serve_all(COMMITTED), self.upstream(REPLAY)
        public.respond_once(CREATED)
        self.assert_passes(self.verify(public, "--service-url", f"http://{self.host}"))
        self.assertEqual([server.hits() for server in servers], [1, 1, 1])

    def test_unreachable_addresses_are_not_checked_and_tls_uses_the_name(self):
        self.certificate, self.key = self.authority.issue("app", "DNS:app.test")
        port, listener = self.listener()
        self.proxy(self.config(self.server, server={"listeners": [{**listener, "bind": f"127.0.0.2:{port}"}]}))
        result = run_command("verify", f"https://app.test:{port}/pay/1", "--cacert", self.authority.certificate)
        self.assert_passes(result, "10 of 10")
        self.assertCountEqual(re.findall(r"Not checked: the address (\S+)", result.stdout), ["127.0.0.1", "127.0.0.3"])
        self.assertEqual(self.server.hits(), 1)


class Tls(RunsVerify, TlsCase):
    def test_certificates_of_the_server_and_the_client(self):
        upstream, _, port = self.tls_pair(client_auth="required", client_ca=self.authority.certificate)
        certificate, key = map(pathlib.Path, self.authority.issue("alice"))
        combined = pathlib.Path(self.directory, "alice.pem")
        combined.write_bytes(certificate.read_bytes() + key.read_bytes())
        trust, identity = ("--cacert", self.authority.certificate), ("--cert", certificate, "--key", key)

        def verify(*options):
            return run_command("verify", f"https://127.0.0.1:{port}/pay/1", "--retries", 1, *options)

        self.assert_inconclusive(verify(*identity), "not sent", "certificate")
        self.assert_inconclusive(verify(*trust))
        self.assertEqual(upstream.hits(), 0)
        self.assert_passes(verify(*trust, *identity))
        self.assert_passes(verify("-k", "-E", combined))
        self.assertEqual(upstream.hits(), 2)

    def test_certificate_for_another_host_is_refused(self):
        self.certificate, self.key = self.authority.issue("other", "DNS:other.example")
        upstream, _, port = self.tls_pair()
        result = run_command("verify", f"https://127.0.0.1:{port}/pay/1", "--cacert", self.authority.certificate)
        self.assert_inconclusive(result, "not sent", "TLS", "mismatch")
        self.assertEqual(upstream.hits(), 0)

    def test_private_key_in_place_of_its_path_is_not_printed(self):
        key = pathlib.Path(self.key).read_text()
        result = run_command("verify", "https://127.0.0.1:1", "-k", "--cert", self.certificate, "--key", key)
        self.assertEqual(result.returncode, 1, result)
        self.assertNotIn(key.splitlines()[1], result.stdout + result.stderr)
