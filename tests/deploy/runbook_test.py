"""Follows the procedures in how-to/troubleshooting.md, and counts how often each request executes."""

import datetime
import hmac
import json
import os
import pathlib
import re
import subprocess
import uuid

import pytest

from tests.deploy.documents import read_text
from tests.deploy.snippets import read_commands
from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.failover_case import AsynchronousFailoverCase
from tests.harness.http import response_bytes
from tests.harness.proxy import binary
from tests.harness.upstream import CLOSE
from tests.harness.waiting import DEFAULT_TIMEOUT, let_time_pass, wait_until

pytestmark = pytest.mark.ci

PAGE = "deploy/docs/how-to/troubleshooting.md"


class RunbookCase(SystemCase):
    def run_documented(self, proxy, part, page=PAGE, replacements=()):
        """Runs the only command on `page` that contains `part`, and returns its output. `replacements` maps example
        values to real ones."""
        command, = {each for each in read_commands(page) if part in each}
        for example, value in dict(replacements).items():
            command = command.replace(example, value)
        return self.run_shell(proxy, command)

    def run_shell(self, proxy, command):
        if not os.path.exists(link := f"{self.directory}/oncegate"):
            os.symlink(binary(), link)
        environment = {**os.environ, "PATH": f"{self.directory}:{os.environ['PATH']}", "STORE_URL": self.store_url(),
                       "ONCEGATE_ADMIN": f"http://127.0.0.1:{proxy.admin_port}"}
        return subprocess.check_output(["bash", "-euo", "pipefail", "-c", command], cwd=self.directory, text=True,
                                       env=environment, stdin=subprocess.DEVNULL, timeout=DEFAULT_TIMEOUT)


class Records(RunbookCase):
    def test_search_finds_a_payment_by_its_path(self):
        _, proxy = self.setup_pair(response_bytes(201))
        for payment in ("pay_17", "pay_170"):
            proxy.post(payment.replace("pay", "key"), target=f"/pay/{payment}/capture")
        output = self.run_documented(proxy, "pay_17", "deploy/docs/how-to/resolve.md")
        self.assertEqual(re.findall(r"/pay/(\w+)", output), ["pay_17"])

    def test_only_old_completed_records_are_released_for_a_full_disk(self):
        upstream, proxy = self.setup_pair(response_bytes(201))
        upstream.respond_once(CLOSE)
        proxy.post("blocked")
        proxy.post("old")
        let_time_pass(0.01, "the times of records have whole milliseconds")
        boundary = datetime.datetime.now(datetime.UTC).isoformat()
        let_time_pass(0.01, "the times of records have whole milliseconds")
        new = proxy.post("new")
        preview = self.run_documented(proxy, "disk full", replacements={"12h": boundary})
        self.run_shell(proxy, re.search(r"oncegate keys release .*--confirm.*", preview)[0])
        self.assert_problem(proxy.post("blocked"), "outcome-unknown")
        self.assert_replay_of(new, proxy.post("new"))
        self.assertEqual((proxy.post("old").status, upstream.hits()), (201, 4))

    def test_both_remedies_complete_a_payment_whose_token_expired_behind_a_redirect(self):
        def handle(request):
            if request.target == "/pay":
                return response_bytes(307, b"", [("Location", "/pay/v2")])
            if request.get("Authorization") == "Bearer expired":
                return response_bytes(401)
            ledger.append(request.key)
            return response_bytes(201)

        def pay(key, token, target):
            return proxy.post(key, target=target, fields=[("Authorization", f"Bearer {token}")])

        ledger, keys = [], [str(uuid.uuid4()) for _ in range(2)]
        _, proxy = self.setup_pair(handle)
        for key, is_released in zip(keys, (False, True), strict=True):
            self.assertEqual([pay(key, "expired", target).status for target in ("/pay", "/pay/v2")], [307, 401])
            refusal = pay(key, "new", "/pay")
            self.assert_problem(refusal, "credentials-mismatch")
            if is_released:
                self.run_shell(proxy, f"oncegate keys release {refusal.json()['reference']} --state completed "
                                      "--reason 'only a redirect'")
                self.assertEqual(pay(key, "new", "/pay").status, 307)
            self.assert_replay_of(pay(key, "new", "/pay/v2"), pay(key, "new", "/pay/v2"))
        self.assertEqual(ledger, keys)

    def test_each_payment_executes_once_after_recorded_errors(self):
        def handle(request):
            order = json.loads(request.body)["order_id"]
            if is_repaired or order <= 2:  # Order 2 fails after its commit.
                ledger.append(order)
            return response_bytes(201 if is_repaired or order == 1 else 500)

        def pay_all():
            return [proxy.post(f"k{order}", body=b'{"order_id":%d}' % order).status for order in (1, 2, 3, 4)]

        ledger, is_repaired = [], False
        _, proxy = self.setup_pair(handle, policy={"record": {"labels": {"order": "json:/order_id"}}})
        pay_all()
        is_repaired = True
        self.assertEqual(pay_all(), [201, 500, 500, 500])
        self.run_documented(proxy, "> errors.txt")
        file = pathlib.Path(self.directory, "errors.txt")
        file.write_text(re.sub(r".*order=2\n", "", file.read_text()))
        self.run_documented(proxy, "xargs")
        self.assertEqual(pay_all(), [201, 500, 201, 201])
        with self.assertRaises(subprocess.CalledProcessError):  # The references now select successful payments.
            self.run_documented(proxy, "xargs")
        pay_all()
        self.assertEqual(ledger, [1, 2, 3, 4])


@pytest.mark.full
class LostSchema(OnPostgres, RunbookCase):
    def test_only_the_keys_between_the_backup_and_the_loss_are_missing(self):
        self.require_own_server()  # The documented commands use the default schema.
        upstream, proxy = self.setup_pair(response_bytes(201))
        proxy.post("saved")
        self.run_documented(proxy, "pg_dump", "deploy/docs/how-to/store.md")
        proxy.post("lost")
        self.sql("DROP SCHEMA oncegate CASCADE")
        self.assert_problem(proxy.post("saved"), "store-unavailable")
        proxy.assert_logged("the store has no schema")
        proxy.stop()
        proxy.restart()
        proxy.assert_logged("created new database schema")
        proxy.post("interim")
        proxy.stop()
        self.sql(re.search(r"`(ALTER SCHEMA .*?)`", read_text(PAGE))[1].replace(" NAME ", " oncegate "))
        self.run_documented(proxy, "pg_restore", "deploy/docs/how-to/store.md")
        let_time_pass(15, "the stopped instance no longer counts as running")
        merge = self.run_with_config("migrate", self.config(upstream), "--from", self.store_url(),
                                     "--from-schema", "interim")
        self.assertEqual(merge.returncode, 0, merge)
        proxy.restart()
        self.assertEqual([proxy.post(key).replayed for key in ("saved", "lost", "interim")], [True, False, True])


class EventCase(RunbookCase):
    """`ledger` is the service's database. It has the ID of each event that was applied."""

    def start(self, **policy):
        def handle(request):
            if not self.is_service_up:
                return response_bytes(503, b"", [("Retry-After", "0")])
            operation = request.get("Idempotency-Operation")
            if not operation or (request.key, operation) not in self.ledger:
                self.ledger.append((request.key, operation))
            return response_bytes(200, b"", [("Idempotency-Receipt", "committed")] if operation else [])

        self.ledger, self.is_service_up = [], True
        config = self.config(self.upstream(handle), {"preset": "webhook", "key": {"from": "header:Idempotency-Key"},
                                                     **policy})
        config["routes"][0]["name"] = "inbox"
        self.instance = self.proxy(config)

    def send(self, events):
        for event in events:
            self.instance.post(event)

    def applied(self):
        return sorted(event for event, _ in self.ledger)

    def wait_for_deliveries(self):
        wait_until(lambda: not re.search(r"\w{32}", self.run_documented(self.instance, "list --state in_flight")),
                   "no event is in flight")


ASYNC = {"delivery": "async", "completer": {"attempts": 1000, "backoff": "50ms..50ms"}}
EVENTS = [f"evt_{number:02}" for number in range(12)]


class LostRecords(EventCase, AsynchronousFailoverCase):
    def test_each_event_is_applied_once_if_only_the_missing_ones_are_resent(self):
        """Of the lost records, four were delivered and four were still queued."""
        self.start(**ASYNC)
        self.send(EVENTS[:4])
        self.wait_for_deliveries()
        self.stop_replication()
        self.send(EVENTS[4:8])
        self.wait_for_deliveries()
        self.is_service_up = False
        self.send(EVENTS[8:])
        self.fail_over()
        self.assertEqual(self.wait_for_report(self.instance)[0], "8")
        self.is_service_up = True
        self.wait_for_deliveries()
        self.assertEqual(self.applied(), EVENTS[:8])
        self.send(set(EVENTS) - set(self.applied()))
        self.wait_for_deliveries()
        self.assertEqual(self.applied(), EVENTS)


class RestoredService(EventCase):
    def lose_events(self, **policy):
        """Four events precede the restore point. Four fail before it and succeed after it, and four follow it."""
        self.start(**policy)
        self.send(EVENTS[:4])
        self.wait_for_deliveries()
        self.is_service_up = False
        self.send(EVENTS[4:8])
        backup, self.is_service_up = list(self.ledger), True
        self.send(EVENTS[4:])
        self.wait_for_deliveries()
        self.assertEqual(self.applied(), EVENTS)
        self.ledger[:] = backup
        self.send(EVENTS)
        self.wait_for_deliveries()
        self.assertEqual(self.applied(), EVENTS[:4])

    def assert_resend_applies_each_event_once(self):
        self.send(EVENTS)
        self.wait_for_deliveries()
        self.assertEqual(self.applied(), EVENTS)

    def check_without_receipts(self, **policy):
        self.lose_events(**policy)
        for event in set(EVENTS) - set(self.applied()):
            self.run_documented(self.instance, "--key evt_17", replacements={"evt_17": event})
        self.assert_resend_applies_each_event_once()

    def test_synchronous_events_without_receipts(self):
        self.check_without_receipts()

    def test_queued_events_without_receipts(self):
        self.check_without_receipts(**ASYNC)

    def test_events_with_receipts(self):
        self.lose_events(receipts=True)
        now = datetime.datetime.now(datetime.UTC).isoformat()
        preview = self.run_documented(self.instance, "--until 2026", replacements={"2026-01-31T12:00:00Z": now})
        self.run_shell(self.instance, re.search(r"oncegate keys release .*--confirm.*", preview)[0])
        self.assert_resend_applies_each_event_once()


class ProtectionOff(SystemCase):
    def test_retries_execute_without_an_operation_id(self):
        def handle(request):
            has_id.append(bool(request.get("Idempotency-Operation")))
            return response_bytes(201)

        has_id = []
        upstream, proxy = self.setup_pair(handle, policy={"receipts": True})
        first = proxy.post("before")
        proxy.reload(self.config(upstream, {"receipts": True, "mode": "off"}))
        proxy.post("before")
        proxy.post("during")
        proxy.reload(self.config(upstream, {"receipts": True}))
        self.assert_replay_of(first, proxy.post("before"))
        proxy.post("during")
        self.assertEqual(has_id, [True, False, False, True])

    def test_signed_events_go_directly_to_the_upstream(self):
        def config(mode):
            result = self.config(upstream, {"preset": "webhook", "delivery": "async", "mode": mode})
            result["routes"][0]["signature"] = {"scheme": "github", "secret_file": str(secret)}
            return result

        def send(key):
            signature = "sha256=" + hmac.new(key, b"{}", "sha256").hexdigest()
            fields = [("X-GitHub-Delivery", "e1"), ("X-Hub-Signature-256", signature)]
            return proxy.request("POST", "/pay", fields, b"{}")

        secret = pathlib.Path(self.directory, "secret")
        secret.write_text("0123456789abcdef")
        upstream = self.upstream(response_bytes(201))
        proxy = self.proxy(config("enforce"))
        proxy.reload(config("off"))
        self.assert_problem(send(b"forged"), "unauthorized")
        self.assertEqual([send(secret.read_bytes()).status for _ in range(2)], [201, 201])

    def test_queued_event_that_was_resent_executes_again_unless_it_is_released(self):
        policy = {"delivery": "async", "unknown_outcome": "retry", "completer": {"backoff": "30m..30m"}}
        upstream, proxy = self.setup_pair(response_bytes(503, b"", [("Retry-After", "0")]), policy=policy)
        for key in ("released", "overlooked", "sent-once"):
            self.assertEqual(proxy.post(key).status, 202)
        self.assert_metric(proxy, 3, "oncegate_deliveries_total", route="pay", result="rescheduled")

        ledger = []
        upstream.respond_with(lambda request: ledger.append(request.key) or response_bytes(200))
        proxy.reload(self.config(upstream, {**policy, "mode": "off"}))
        proxy.post("released")
        proxy.post("overlooked")
        record = proxy.admin_request("POST", "/v1/records/lookup", {"route": "pay", "key": "released"}).json()
        release = proxy.keys("release", record["id"], "--state", record["state"], "--reason", "resent")
        self.assertEqual(release.returncode, 0, release)

        proxy.reload(self.config(upstream, policy))
        proxy.keys_confirmed("redeliver", "--all", "--reason", "protection restored")
        self.assert_metric(proxy, 2, "oncegate_deliveries_total", route="pay", result="delivered")
        self.assertEqual(sorted(ledger), ["overlooked", "overlooked", "released", "sent-once"])
