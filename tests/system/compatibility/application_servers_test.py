"""Tests how keyed requests end on Jetty and on Go's net/http. These tests are slow."""

import collections
import concurrent.futures

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes
from tests.harness.programs import APPS, GoServer, PortPrintingServer
from tests.harness.waiting import let_time_pass

pytestmark = pytest.mark.full

JETTY_JARS = ":".join(f"/usr/share/java/{name}.jar" for name in (
    "jetty9-server", "jetty9-http", "jetty9-io", "jetty9-util", "servlet-api"))


@pytest.mark.needs("java")
class Jetty(SystemCase):
    def test_a_crash_during_the_response_is_an_unknown_outcome(self):
        """If a request has `Connection: close`, Jetty ends the body by closing the connection."""
        server = PortPrintingServer(["java", "-cp", JETTY_JARS, f"{APPS}/JettyPayments.java"])
        self.addCleanup(server.stop)
        proxy = self.proxy(self.config(server, upstreams={"app": {"handoff": "fresh"}}))
        first = proxy.post("complete")
        self.assertEqual(first.body, b"payment pay_1")
        self.assert_replay_of(first, proxy.post("complete"))

        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay/crash", keyed("k"), b""))
            connection.receive_head()
        retry = self.retry_while_in_flight(lambda: proxy.request("POST", "/pay/crash", keyed("k"), b""))
        self.assert_problem(retry, "outcome-unknown")


@pytest.mark.needs("go")
class Go(SystemCase):
    def test_no_key_is_blocked_when_requests_arrive_at_the_idle_timeout(self):
        """Each client has its own pool, and pauses for about as long as the server keeps an idle connection."""
        server = GoServer(self.directory, "idle_timeout.go")
        self.addCleanup(server.stop)
        clients, rounds = 40, 21
        config = self.config(server, server={"threads": 1})
        config["upstreams"] = {f"app{number}": config["upstreams"]["app"] for number in range(clients)}
        config["routes"] = [{**config["routes"][0], "name": name, "match": {"path": f"/{name}"}, "upstream": name}
                            for name in config["upstreams"]]
        proxy = self.proxy(config)

        def send_all(name):
            responses = []
            for number in range(rounds):
                responses.append(proxy.post(f"k{number}", target=f"/{name}"))
                let_time_pass(0.98 + number / 1000, "the server's idle timeout is about to expire")
            return responses

        with concurrent.futures.ThreadPoolExecutor(clients) as pool:
            responses = sum(pool.map(send_all, config["upstreams"]), [])
        # The race is rare, so the test also checks that each request was the first on its connection.
        self.assertEqual(collections.Counter((each.status, each.body) for each in responses),
                         {(201, b"1"): clients * rounds})
