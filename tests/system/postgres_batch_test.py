"""An operation that the database refuses fails alone: whatever shares its batch is carried out."""

import unittest

from harness.cases import OnPostgres, SystemCase
from harness.client import Connection, keyed
from harness.http import request_bytes, response_bytes
from harness.load import BODY
from harness.upstream import Gate

NEIGHBOURS = 40

# Every table of the schema refuses rows that hold the word, in text or in bytes, as a constraint would.
POISON = """
CREATE FUNCTION oncegate.refuse_poison() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF NEW::text ~ 'poison|706f69736f6e' THEN
        RAISE EXCEPTION 'no poison here' USING ERRCODE = 'check_violation';
    END IF;
    RETURN NEW;
END $$;
DO $$ DECLARE found regclass; BEGIN
    FOR found IN SELECT oid FROM pg_class WHERE relnamespace = 'oncegate'::regnamespace AND relkind = 'r' LOOP
        EXECUTE format('CREATE TRIGGER refuse_poison BEFORE INSERT OR UPDATE ON %s FOR EACH ROW EXECUTE FUNCTION oncegate.refuse_poison()', found);
    END LOOP;
END $$;
"""


class OneOfABatch(OnPostgres, SystemCase):
    def setUp(self):
        super().setUp()
        self.gate = Gate()
        self.server = self.upstream(self.gate, response_bytes(201, b"fine"))
        config = self.config(self.server, server={"threads": 1}, store={"timeout": "4s"})
        pay = config["routes"][0]
        poisoned = {**pay, "name": "poison", "match": {"methods": ["POST"], "path": "/refused/**"}}
        config["routes"].insert(0, poisoned)
        self.running = self.proxy(config)
        self.postgres.sql(self.store_url().rpartition("/")[2], POISON)

    def begin(self, target, key):
        connection = Connection(self.running.port)
        self.addCleanup(connection.close)
        connection.send(request_bytes("POST", target, keyed(key), BODY))
        return connection

    def batches_were_shared(self):
        """Fewer batches than operations."""
        count = self.running.metric("oncegate_store_batch_size_count")
        self.assertLess(count, self.running.metric("oncegate_store_batch_size_sum"))

    def test_a_claim(self):
        """[R70] A row that the database refuses: 503 for that request, nothing of it forwarded; the others are served."""
        with self.running.suspended():  # The requests must arrive together to share a batch.
            others = [self.begin("/pay", f'"{number}"') for number in range(NEIGHBOURS // 2)]
            refused = self.begin("/refused/x", '"bad"')
            others += [self.begin("/pay", f'"{number}"') for number in range(NEIGHBOURS // 2, NEIGHBOURS)]
        self.server.wait_for(NEIGHBOURS)
        self.gate.set()
        self.assertEqual({connection.receive().summary() for connection in others}, {(201, None)})
        self.assert_problem(refused.receive(), "store-unavailable")
        self.assertEqual(self.server.hits('"bad"'), 0)
        self.batches_were_shared()

    def test_a_completion(self):
        """[R72] A response that the database refuses: its client has it, marked; the others are recorded, and none runs again."""
        self.server.answer(self.gate, lambda request: response_bytes(201, b"poison" if request.key == '"bad"' else b"fine"))
        keys = [f'"{number}"' for number in range(NEIGHBOURS)]
        keys.insert(NEIGHBOURS // 2, '"bad"')
        with self.running.suspended():  # The requests must arrive together to share a batch.
            connections = {key: self.begin("/pay", key) for key in keys}
        self.server.wait_for(len(keys))
        self.gate.set()
        for key, connection in connections.items():
            answer = connection.receive()
            marks = ["false"] if key == '"bad"' else []
            self.assertEqual((answer.status, answer.all("Idempotency-Recorded")), (201, marks), key)
        for key in keys:
            again = self.running.post(key, BODY)
            if key == '"bad"':
                self.assert_problem(again, "in-flight")
            else:
                self.assertTrue(again.replayed)
        self.assertEqual(self.server.hits(), len(keys))
        self.batches_were_shared()


if __name__ == "__main__":
    unittest.main(verbosity=2)
