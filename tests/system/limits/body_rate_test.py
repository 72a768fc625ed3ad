"""Tests `server.limits.min_body_rate`."""

import select

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes


def trickle(connection, data, times):
    """Sends `data` every 50 ms. Returns True as soon as the proxy responds or closes the connection."""
    for _ in range(times):
        if select.select([connection.sock], [], [], 0.05)[0]:
            return True
        connection.send_ignoring_errors(data)
    return False


class BodyRate(SystemCase):
    def start(self, idle="300ms", **limits):
        return self.setup_pair(server={"timeouts": {"body_idle": idle}, "limits": limits})

    def test_slow_body_gets_408_despite_a_fast_start(self):
        upstream, proxy = self.start()
        prefix = b"x" * 0x20000
        framings = [(("Content-Length", 2**20), prefix, b"x"),
                    (("Transfer-Encoding", "chunked"), b"20000\r\n%s\r\n" % prefix, b"1\r\nx\r\n")]
        for target in ("/pay", "/plain"):
            for field, start, byte in framings:
                with self.subTest(target, field=field), proxy.connect() as connection:
                    connection.send(request_bytes("POST", target, keyed(target, [field])) + start)
                    self.assertTrue(trickle(connection, byte, 60))
                    self.assert_problem(connection.receive(), "bad-request", 408)
        self.assertEqual(upstream.hits("/pay"), 0)

    def test_slow_body_of_a_rejected_request_closes_the_connection(self):
        _, proxy = self.start()
        with proxy.connect() as connection:
            self.assert_problem(connection.request("POST", "/pay", [("Content-Length", 1000)]), "key-missing")
            self.assertTrue(trickle(connection, b"x", 60))
            self.assertTrue(connection.closed_by_peer())

    def test_body_above_the_minimum_rate_may_take_longer_than_body_idle(self):
        for limits, data in (({}, b"x" * 100), ({"min_body_rate": 0}, b"x")):
            _, proxy = self.start("1s", **limits)
            with self.subTest(limits), proxy.connect() as connection:
                connection.send(request_bytes("POST", "/pay", keyed("k", [("Content-Length", 26 * len(data))])))
                self.assertFalse(trickle(connection, data, 26))
                self.assertEqual(connection.receive().status, 201)
