"""Tests that an operation rejected by PostgreSQL does not fail the other operations in its batch."""

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.load import BODY
from tests.harness.upstream import Gate

pytestmark = pytest.mark.ci

VALID_REQUESTS = 40

# Simulates a constraint violation for any row that contains "poison" in a text or bytea column.
POISON = """
CREATE FUNCTION oncegate.reject_poison() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF NEW::text ~ 'poison|706f69736f6e' THEN
        RAISE EXCEPTION 'row rejected by test trigger' USING ERRCODE = 'check_violation';
    END IF;
    RETURN NEW;
END $$;
DO $$ DECLARE found regclass; BEGIN
    FOR found IN SELECT oid FROM pg_class WHERE relnamespace = 'oncegate'::regnamespace AND relkind = 'r' LOOP
        EXECUTE format('CREATE TRIGGER reject_poison BEFORE INSERT OR UPDATE ON %s '
                       'FOR EACH ROW EXECUTE FUNCTION oncegate.reject_poison()', found);
    END LOOP;
END $$;
"""


class BatchIsolation(OnPostgres, SystemCase):
    def setUp(self):
        super().setUp()
        self.require_own_server()  # Citus does not allow these triggers.
        self.gate = Gate()
        self.server = self.upstream(self.gate, response_bytes(201, b"fine"))
        config = self.config(self.server, server={"threads": 1}, store={"timeout": "4s"})
        pay = config["routes"][0]
        poisoned = {**pay, "name": "poison", "match": {"methods": ["POST"], "path": "/rejected/**"}}
        config["routes"].insert(0, poisoned)
        self.oncegate = self.proxy(config)
        self.sql(POISON)

    def start_request(self, target, key):
        connection = Connection(self.oncegate.port)
        self.addCleanup(connection.close)
        connection.send(request_bytes("POST", target, keyed(key), BODY))
        return connection

    def assert_batched(self):
        """Asserts that at least one batch contained several operations."""
        count = self.oncegate.metric("oncegate_store_batch_size_count")
        self.assertLess(count, self.oncegate.metric("oncegate_store_batch_size_sum"))

    def test_rejected_claim_fails_only_its_request(self):
        """The affected request gets 503 and is not forwarded."""
        with self.oncegate.suspended():  # The requests must arrive together to share a batch.
            others = [self.start_request("/pay", f'"{number}"') for number in range(VALID_REQUESTS // 2)]
            rejected = self.start_request("/rejected/x", '"bad"')
            others += [self.start_request("/pay", f'"{number}"')
                       for number in range(VALID_REQUESTS // 2, VALID_REQUESTS)]
        self.server.wait_for(VALID_REQUESTS)
        self.gate.set()
        self.assertEqual({connection.receive().summary() for connection in others}, {(201, None)})
        self.assert_problem(rejected.receive(), "store-unavailable")
        self.assertEqual(self.server.hits('"bad"'), 0)
        self.assert_batched()

    def test_rejected_completion_leaves_other_responses_recorded(self):
        """The affected response has `Idempotency-Recorded: false`, and no request is executed twice."""
        self.server.respond_with(self.gate,
                                 lambda request: response_bytes(201, b"poison" if request.key == '"bad"' else b"fine"))
        keys = [f'"{number}"' for number in range(VALID_REQUESTS)]
        keys.insert(VALID_REQUESTS // 2, '"bad"')
        with self.oncegate.suspended():  # The requests must arrive together to share a batch.
            connections = {key: self.start_request("/pay", key) for key in keys}
        self.server.wait_for(len(keys))
        self.gate.set()
        for key, connection in connections.items():
            response = connection.receive()
            expected = ["false"] if key == '"bad"' else []
            self.assertEqual((response.status, response.all("Idempotency-Recorded")), (201, expected), key)
        for key in keys:
            retry = self.oncegate.post(key, BODY)
            if key == '"bad"':
                self.assert_problem(retry, "in-flight")
            else:
                self.assertTrue(retry.replayed)
        self.assertEqual(self.server.hits(), len(keys))
        self.assert_batched()
