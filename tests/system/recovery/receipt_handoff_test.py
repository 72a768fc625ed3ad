"""Tests which keyed requests reuse a connection to an upstream on another host."""

import uuid

import pytest

from tests.harness.cases import SystemCase
from tests.harness.namespace import NetworkNamespace
from tests.harness.restarts import NGINX_COMMAND, Application, nginx_config

pytestmark = pytest.mark.needs("nginx")


class RemoteUpstream(SystemCase):
    threads = 1  # Each thread has its own pool.

    def routes_that_reuse(self, **settings):
        """Alternates between the routes `receipts`, `retry` and `pay`, which share an upstream with `settings`.
        Returns the names of those that sent a request on a used connection."""
        nginx = Application("nginx", NGINX_COMMAND, self.directory, self.enterContext(NetworkNamespace()))
        nginx.configure(nginx_config(self.directory, f"""server {{ listen {nginx.host}:{nginx.port};
            add_header Idempotency-Receipt committed; return 201 $connection_requests; }}"""))
        self.addCleanup(nginx.kill)
        nginx.start()
        config = self.config(nginx, upstreams={"app": {"servers": [f"http://{nginx.host}:{nginx.port}"], **settings}})
        pay = config["routes"][0]
        policies = {"receipts": {"receipts": True}, "retry": {"unknown_outcome": "retry"}, "pay": {}}
        config["routes"] = [{**pay, "name": name, "match": {"methods": ["POST"], "path": f"/{name}"},
                             "idempotency": pay["idempotency"] | policy} for name, policy in policies.items()]
        proxy = self.proxy(config)
        return {name for name in [*policies] * 10 if int(proxy.post(str(uuid.uuid4()), target=f"/{name}").body) > 1}

    def test_only_a_route_with_receipts_reuses_connections_by_default(self):
        self.assertEqual(self.routes_that_reuse(), {"receipts"})

    def test_explicit_fresh_also_applies_with_receipts(self):
        self.assertEqual(self.routes_that_reuse(handoff="fresh"), set())
