"""Tests the booking service in deploy/examples/steps: its handler, its route and its crash test."""

import contextlib
import json
import os
import secrets
import signal
import subprocess
import sys
import tempfile
import unittest

import psycopg
import pytest
import yaml

from tests.harness.cases import SystemCase
from tests.harness.client import HttpEndpoint
from tests.harness.http import request_bytes, response_bytes
from tests.harness.paths import ROOT
from tests.harness.ports import listen
from tests.harness.postgres import shared_postgres
from tests.harness.processes import spawn
from tests.harness.proxy import SANITIZER_OPTIONS, binary
from tests.harness.upstream import CLOSE, Gate, RecordingUpstream
from tests.harness.waiting import DEFAULT_TIMEOUT, let_time_pass, wait_until

pytestmark = pytest.mark.early

EXAMPLE = ROOT / "deploy/examples/steps"
CLIENT_FIELDS = [("Authorization", "Bearer secret"), ("Content-Type", "application/json")]


class Gunicorn(HttpEndpoint):
    """Runs a module of the example. Connections wait in the listen queue until it has started."""

    def __init__(self, module, environment):
        self._log = tempfile.NamedTemporaryFile("a+")
        with listen() as listener:
            self.port = listener.getsockname()[1]
            self._process = spawn([sys.executable, "-B", "-m", "gunicorn", "--pythonpath", str(EXAMPLE), "--threads=4",
                                   f"--bind=fd://{listener.fileno()}", module], env=environment, stderr=self._log,
                                  pass_fds=[listener.fileno()], start_new_session=True)

    def log(self):
        with open(self._log.name, encoding="utf-8") as file:
            return file.read()

    def signal(self, signum):
        os.killpg(self._process.pid, signum)

    def kill(self):
        if self._process.poll() is None:
            self.signal(signal.SIGKILL)
            self._process.wait()
            print(self.log(), file=sys.stderr)  # pytest shows this output only if the test fails.
            self._log.close()


@pytest.mark.needs(modules=["flask", "psycopg2"])
class Booking(SystemCase):
    """`service` uses the example's provider. `faulty` is an instance whose provider, `script`, injects failures."""

    @classmethod
    def setUpClass(cls):
        directory = cls.enterClassContext(tempfile.TemporaryDirectory())
        cls.url = shared_postgres().new_database()
        cls.db = cls.enterClassContext(psycopg.connect(cls.url, autocommit=True))
        cls.environment = {**os.environ, "API_TOKEN": "secret", "DATABASE_URL": cls.url,
                           "PROVIDER_DATABASE": f"{directory}/provider.db"}
        cls.provider = cls.start("provider")
        cls.environment["PROVIDER_URL"] = f"http://127.0.0.1:{cls.provider.port}"
        cls.script = RecordingUpstream(response_bytes(500))
        cls.addClassCleanup(cls.script.stop)
        cls.service, cls.faulty = cls.start(), cls.start(PROVIDER_URL=f"http://127.0.0.1:{cls.script.port}")
        cls.command("init").check_returncode()

    @classmethod
    def start(cls, module="app", **environment):
        server = Gunicorn(module, {**cls.environment, **environment})
        cls.addClassCleanup(server.kill)
        return server

    @classmethod
    def command(cls, *arguments):
        return subprocess.run([sys.executable, "-B", EXAMPLE / "app.py", *arguments], env=cls.environment, text=True,
                              stdout=subprocess.PIPE, timeout=DEFAULT_TIMEOUT, check=False)

    def setUp(self):
        super().setUp()
        self.script.clear_queued_responses()
        self.new_operation()

    def new_operation(self, **fields):
        self.operation = secrets.token_hex(16)
        self.body = json.dumps({"reference": self.operation, "card": "valid", "amount": 1200, **fields}).encode()

    def send(self, server, fields=None):
        """Sends an attempt of the current operation, and returns its connection."""
        connection = self.enterContext(server.connect())
        fields = fields or [*CLIENT_FIELDS, ("Idempotency-Operation", self.operation)]
        connection.send(request_bytes("POST", "/rides", fields, self.body))
        return connection

    def attempt(self, server, fields=None):
        return self.send(server, fields).receive()

    @contextlib.contextmanager
    def blocked_at(self, table, server):
        """Yields the connection of an attempt that waits to write to `table` until the block ends."""
        with psycopg.connect(self.url) as db:
            db.execute(f"LOCK {table} IN SHARE MODE")
            connection = self.send(server)
            waiting = "SELECT 1 FROM pg_locks WHERE relation = %s::regclass AND NOT granted"
            wait_until(lambda: db.execute(waiting, [table]).fetchone(), f"the attempt waits for {table}")
            yield connection

    def make_older(self, hours):
        self.db.execute("UPDATE receipts SET created_at = created_at - %s * interval '1 hour' "
                        "WHERE starts_with(id, %s)", [hours, self.operation])
        self.db.execute("UPDATE rides SET created_at = created_at - %s * interval '1 hour' WHERE operation = %s",
                        [hours, self.operation])

    def rides(self):
        return self.db.execute("SELECT id::text, state FROM rides WHERE reference = %s", [self.operation]).fetchall()

    def charges(self, ride):
        return self.provider.request("GET", f"/charges?reference={ride}").json()["charges"]

    def assert_unfinished(self, response, status=503):
        self.assertEqual((response.status, response.get("Idempotency-Receipt")), (status, None))
        self.assertEqual(response.get("Retry-After"), "1" if status == 503 else None)
        self.assertEqual([state for _, state in self.rides()], ["pending"])

    def assert_finished(self, response, status=201, state="booked", receipt="committed"):
        """Asserts that the operation has one ride, one charge and one event, and that `response` describes them."""
        self.assertEqual((response.status, response.get("Idempotency-Receipt")), (status, receipt))
        ride = response.json()["ride"]
        charge, = self.charges(ride)
        self.assertEqual(response.json(), {"ride": ride, "charge": charge["id"], "state": state})
        self.assertEqual((self.rides(), charge["amount"]), ([(ride, state)], 1200))
        rows = self.db.execute("SELECT charge, event FROM payments JOIN outbox USING (ride) WHERE ride = %s", [ride])
        self.assertEqual(rows.fetchall(), [(charge["id"], f"ride.{state}")])

    def test_retry_after_the_last_step_returns_the_receipt_without_calling_the_provider(self):
        for card, status, state in (("valid", 201, "booked"), ("declined", 402, "declined")):
            self.new_operation(card=card)
            first, retry = self.attempt(self.service), self.attempt(self.faulty)
            self.assert_finished(retry, status, state)
            self.assertEqual((first.status, first.get("Idempotency-Receipt"), first.body),
                             (status, "committed", retry.body))

    def test_request_without_a_key_has_the_same_effect(self):
        self.assert_finished(self.attempt(self.service, CLIENT_FIELDS), receipt=None)
        self.attempt(self.service, CLIENT_FIELDS)
        self.assertEqual([state for _, state in self.rides()], ["booked"] * 2)

    def retry(self):
        """Returns the first response of `service` other than 503, which it sends while a transaction is still open."""
        return wait_until(lambda: (response := self.attempt(self.service)).status != 503 and response, "a result")

    def test_retry_finishes_after_a_crash_in_each_step(self):
        # The table that the instance waits for, and the number of charges at that time for each committed ride.
        cases = (("rides", []), ("payments", [1]), ("outbox", [1]))
        for (table, charges), victim in zip(cases, [self.start() for _ in cases]):
            with self.subTest(table):
                self.new_operation()
                with self.blocked_at(table, victim):
                    victim.kill()
                self.assertEqual([len(self.charges(ride)) for ride, _ in self.rides()], charges)
                self.assert_finished(self.retry())

    def test_retry_finishes_after_a_crash_between_the_ride_and_the_charge(self):
        provider = self.upstream(Gate())
        victim = self.start(PROVIDER_URL=f"http://127.0.0.1:{provider.port}")
        self.send(victim)
        self.assertEqual(provider.wait_for(1).key, f"{self.operation}:charge")
        in_transaction = "SELECT 1 FROM pg_stat_activity WHERE starts_with(state, 'idle in transaction')"
        self.assertEqual(self.db.execute(in_transaction).fetchall(), [])
        victim.kill()
        self.assert_finished(self.attempt(self.service))

    def test_retry_after_the_saved_charge_does_not_call_the_provider(self):
        with self.blocked_at("outbox", self.service) as first:
            self.db.execute("SELECT pg_cancel_backend(pid) FROM pg_locks WHERE NOT granted")
            self.assert_unfinished(first.receive())
        self.assert_finished(self.attempt(self.faulty))

    def start_variant(self, statement):
        """Starts an instance that runs `statement` after it has imported `app`, and whose provider is `script`."""
        with open(f"{self.directory}/variant.py", "w", encoding="utf-8") as file:
            file.write(f"import app\n{statement}\napplication = app.application\n")
        return self.start("variant", PYTHONPATH=self.directory, PROVIDER_URL=f"http://127.0.0.1:{self.script.port}")

    def test_step_is_refused_if_it_could_not_commit_on_its_own(self):
        server, count = self.start_variant("app.book = app.transaction.atomic(app.book)"), self.script.hits()
        self.assertEqual((self.attempt(server).status, self.rides(), self.script.hits()), (500, [], count))

    def test_step_commits_on_its_own_with_atomic_requests(self):
        server = self.start_variant("app.connection.settings_dict['ATOMIC_REQUESTS'] = True")
        self.assert_unfinished(self.attempt(server))

    def test_overlapping_attempt_receives_503(self):
        with self.blocked_at("payments", self.service) as first:
            self.assert_unfinished(self.attempt(self.service))
        self.assert_finished(first.receive())
        self.assert_finished(self.attempt(self.service))

    @pytest.mark.full
    def test_retry_finishes_while_an_instance_is_frozen_in_a_step(self):
        victim = self.start(IDLE_TRANSACTION_SECONDS="2")
        with self.blocked_at("outbox", victim) as first:
            victim.signal(signal.SIGSTOP)
        self.assert_finished(self.retry())
        victim.signal(signal.SIGCONT)
        self.assertIn(first.receive().status, (500, 503))
        self.assert_finished(self.attempt(victim))

    def test_provider_error_leaves_the_operation_unfinished(self):
        pending = response_bytes(201, b'{"id": "ch_1", "status": "pending"}')
        errors = [response_bytes(status, b"{}") for status in (400, 401, 402, 409, 429, 500, 503)]
        for failure in (*errors, pending, response_bytes(201, b"<html>"), CLOSE):
            with self.subTest(failure=failure):
                self.script.respond_once(failure)
                self.assert_unfinished(self.attempt(self.faulty))
        self.assert_finished(self.attempt(self.service))

    @pytest.mark.full
    def test_provider_timeout_leaves_the_operation_unfinished(self):
        impatient = self.start(PROVIDER_TIMEOUT_SECONDS="0.1")
        self.provider.signal(signal.SIGSTOP)
        try:
            self.assert_unfinished(self.attempt(impatient))
        finally:
            self.provider.signal(signal.SIGCONT)
        wait_until(lambda: self.charges(self.rides()[0][0]), "the provider has made the charge")
        self.assert_finished(self.attempt(self.service))

    @pytest.mark.full
    def test_old_operation_finds_the_charge_whose_key_has_expired(self):
        forgetful = self.start("provider", PROVIDER_KEY_SECONDS="0.1")  # It shares the file of `provider`.
        service = self.start(PROVIDER_KEY_SECONDS="0.1", PROVIDER_URL=f"http://127.0.0.1:{forgetful.port}")
        for card, status, state in (("valid", 201, "booked"), ("declined", 402, "declined")):
            self.new_operation(card=card)
            with self.blocked_at("payments", self.service) as first:
                self.db.execute("SELECT pg_terminate_backend(pid) FROM pg_locks WHERE NOT granted")
                self.assert_unfinished(first.receive())
            let_time_pass(0.1, "the provider's key expires")
            self.assert_finished(self.attempt(service), status, state)
        ride = self.rides()[0][0]
        body = json.dumps({"reference": ride, "card": "valid", "amount": 1200}).encode()
        forgetful.post(f"{self.operation}:charge", body, "/charges")
        self.assertEqual(len(self.charges(ride)), 2, "the provider must have forgotten the key")

    def test_old_operation_sends_the_charge_only_after_an_empty_lookup(self):
        self.assert_unfinished(self.attempt(self.faulty))
        self.make_older(hours=13)  # This is less than the lifetime of a key, but within the margin.
        count = self.script.hits()
        failures = [response_bytes(404, b'{"charges": []}'), response_bytes(500), CLOSE,
                    response_bytes(200, b'{"charges": [{"id": "ch_1", "status": "pending"}]}')]
        for failure in failures:
            self.script.respond_once(failure)
            self.assert_unfinished(self.attempt(self.faulty))
        self.assertEqual([request.method for request in self.script.requests[count:]], ["GET"] * len(failures))
        self.assert_finished(self.attempt(self.service))

    def test_second_charge_of_a_very_late_attempt_is_logged(self):
        gate, count = Gate(), self.script.hits()
        self.script.respond_once(gate, response_bytes(201, b'{"id": "ch_late", "status": "succeeded"}'))
        late = self.send(self.faulty)
        self.script.wait_for(count + 1)
        self.assert_finished(self.attempt(self.service))
        gate.set()
        self.assert_finished(late.receive())
        self.assertIn("has a second charge, ch_late", self.faulty.log())

    def test_first_validation_decides_for_all_attempts(self):
        strict = self.start(MAX_AMOUNT="1000")
        self.assert_unfinished(self.attempt(self.faulty))
        self.assert_finished(self.attempt(strict))
        self.new_operation()
        for server in (strict, self.service):
            response = self.attempt(server)
            self.assertEqual((response.status, response.get("Idempotency-Receipt"), self.rides()),
                             (422, "committed", []))

    def test_truncated_body_is_not_saved_as_invalid(self):
        with self.service.connect() as connection:
            fields = [*CLIENT_FIELDS, ("Idempotency-Operation", self.operation)]
            connection.send(request_bytes("POST", "/rides", fields, self.body)[:-5])
            connection.shutdown_send()
            response = connection.receive()
        self.assertEqual((response.status, response.get("Idempotency-Receipt")), (400, None))
        self.assert_finished(self.attempt(self.service))

    def test_authentication_precedes_all_steps_and_receipts(self):
        fields = [("Authorization", "Bearer other"), CLIENT_FIELDS[1], ("Idempotency-Operation", self.operation)]
        self.assertEqual((self.attempt(self.service, fields).status, self.rides()), (401, []))
        self.assert_finished(self.attempt(self.service))
        response = self.attempt(self.service, fields)
        self.assertEqual((response.status, response.get("Idempotency-Receipt")), (401, None))

    def test_unfinished_operation_without_its_receipts_does_not_start_again(self):
        self.assert_unfinished(self.attempt(self.faulty))
        self.db.execute("DELETE FROM receipts WHERE starts_with(id, %s)", [self.operation])
        self.assert_unfinished(self.attempt(self.service), 500)

    @pytest.mark.full
    def test_operator_finishes_an_operation_without_its_request(self):
        self.assert_unfinished(self.attempt(self.faulty))
        self.make_older(hours=24 * 40)
        self.command("prune").check_returncode()
        self.assertIn(self.operation, self.command("unfinished").stdout)
        self.assertEqual(self.command("finish", "0" * 32).returncode, 1)
        self.assertRegex(self.command("finish", self.operation).stdout, '^201 .*"booked"')
        self.assert_finished(self.attempt(self.faulty))

    @pytest.mark.full
    def test_operator_finishes_a_request_without_a_key(self):
        self.assert_unfinished(self.attempt(self.faulty, CLIENT_FIELDS))
        line, = (line for line in self.command("unfinished").stdout.splitlines() if line.endswith(self.operation))
        self.assertRegex(self.command("finish", line.split()[0]).stdout, '^201 .*"booked"')
        self.assertEqual([(state, len(self.charges(ride))) for ride, state in self.rides()], [("booked", 1)])

    def test_only_operations_that_finished_long_ago_are_deleted(self):
        old, recent, unfinished = (secrets.token_hex(16) for _ in range(3))
        ages = {old: 31, f"{old}:ride": 32, recent: 29, f"{recent}:ride": 40, f"{unfinished}:ride": 40}
        for name, days in ages.items():
            self.db.execute("INSERT INTO receipts (id, created_at) VALUES (%s, now() - %s * interval '1 day')",
                            [name, days])
        self.command("prune").check_returncode()
        remaining = self.db.execute("SELECT id FROM receipts WHERE id = ANY(%s)", [list(ages)])
        self.assertCountEqual([name for name, in remaining], [recent, f"{recent}:ride", f"{unfinished}:ride"])

    def start_proxy(self, attempts=1000, upstream=None, **timeouts):
        """Starts Oncegate with the example's route in front of `upstream`, by default `faulty`, and returns it."""
        config = yaml.safe_load((EXAMPLE / "oncegate.yaml").read_text())
        config.update(server={"threads": self.threads}, store=self.store_config())
        config["upstreams"]["booking"]["servers"] = [f"http://127.0.0.1:{(upstream or self.faulty).port}"]
        config["upstreams"]["booking"]["timeouts"].update(timeouts)
        config["routes"][0]["idempotency"]["completer"] = {"after": "1ms", "attempts": attempts,
                                                           "backoff": "10ms..10ms"}
        return self.proxy(config)

    def book(self, proxy):
        return self.attempt(proxy, [*CLIENT_FIELDS, ("Idempotency-Key", self.operation)])

    def wait_for_record(self, proxy, state):
        return wait_until(lambda: proxy.admin_request("GET", f"/v1/records?state={state}").json()["records"],
                          f"a record is {state}")

    @pytest.mark.full
    def test_completer_records_a_declined_card_after_a_rate_limit(self):
        proxy = self.start_proxy()
        self.assert_problem(self.attempt(proxy, CLIENT_FIELDS), "key-missing")
        self.script.respond_once(response_bytes(429))
        self.script.respond_once(response_bytes(402, b'{"id": "ch_1", "status": "declined"}'))
        self.assertEqual(self.book(proxy).status, 503)
        self.wait_for_record(proxy, "completed")
        replay = self.book(proxy)
        self.assertEqual((replay.status, replay.replayed), (402, True))
        self.assertEqual(self.rides(), [(replay.json()["ride"], "declined")])

    def test_completer_continues_after_one_of_its_attempts_times_out(self):
        upstream = self.upstream(response_bytes(201, b"{}", [("Idempotency-Receipt", "committed")]))
        upstream.respond_once(response_bytes(503))
        upstream.respond_once(Gate())
        proxy = self.start_proxy(upstream=upstream, response="200ms")
        self.book(proxy)
        record, = self.wait_for_record(proxy, "completed,undelivered")
        self.assertEqual(record["state"], "completed", record)

    @pytest.mark.full
    def test_dead_letter_is_finished_by_a_redelivery(self):
        proxy = self.start_proxy(attempts=1)
        self.assertEqual(self.book(proxy).status, 503)
        record, = self.wait_for_record(proxy, "undelivered")
        self.script.respond_once(response_bytes(201, b'{"id": "ch_1", "status": "succeeded"}'))
        result = proxy.keys("redeliver", record["id"], "--reason", "provider restored")
        self.assertEqual(result.returncode, 0, result)
        self.wait_for_record(proxy, "completed")
        self.assertEqual(self.rides(), [(self.book(proxy).json()["ride"], "booked")])


@pytest.mark.ci
@pytest.mark.needs(modules=["flask", "psycopg2"])
class Storm(unittest.TestCase):
    def run_storm(self, operations, faults, *options, status=0):
        """Runs storm.py, and returns a mapping from each name in its output to the number that follows it."""
        command = [sys.executable, "-B", str(EXAMPLE / "storm.py"), "--oncegate", os.path.relpath(binary()),
                   "--operations", str(operations), "--faults", str(faults), "--seed", "1", *options]
        process = spawn(command, stop_signal=signal.SIGTERM, stdout=subprocess.PIPE, text=True,
                        env={**os.environ, **SANITIZER_OPTIONS})
        self.addCleanup(process.terminate)
        output = process.communicate()[0]
        print(output)
        self.assertEqual(process.returncode, status)
        self.assertEqual("each operation has one ride, one charge and one outbox row" in output, status == 0)
        lines = (line.strip().split(": ") for line in output.splitlines() if ": " in line)
        counts = {name: int(value.split()[0].rstrip(",")) for name, value in lines}
        self.assertGreaterEqual(counts["operations"], operations)
        self.assertEqual(counts["faults"], faults)
        self.assertGreater(counts["whose last step the completer ran"], 0)
        return counts

    def assert_lookups_were_needed(self, counts):
        self.assertGreater(counts["keys that the provider forgot"], 0)
        self.assertGreater(counts["lookups that found a charge"], 0)

    def test_one_fault_of_each_kind(self):
        self.assert_lookups_were_needed(self.run_storm(60, 5, "--forget-keys", "--clients", "6"))

    @pytest.mark.full
    @pytest.mark.timeout(1800)
    def test_long_run(self):
        self.assertEqual(self.run_storm(5000, 30)["keys that the provider forgot"], 0)

    @pytest.mark.full
    @pytest.mark.timeout(1800)
    def test_long_run_with_forgotten_keys(self):
        self.assert_lookups_were_needed(self.run_storm(5000, 30, "--forget-keys", "--store", "postgresql"))

    @pytest.mark.full
    def test_duplicate_charges_are_detected_without_the_lookup(self):
        counts = self.run_storm(60, 1, "--forget-keys", "--without-lookup", status=1)
        self.assertEqual(counts["lookups that found a charge"], 0)
        self.assertGreater(counts["operations with more than one charge"], 0)
