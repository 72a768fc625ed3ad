"""Checks that traffic which passes `oncegate proxy` also passes each configuration that users start from."""

import unittest

from tests.deploy.documents import load_document, parse_documents, run_command

FILES = ["config/sidecar.yaml", "config/edge.yaml", "config/quickstart.yaml", "deploy/compose/oncegate.yaml",
         "deploy/kubernetes/edge/oncegate.yaml", "deploy/kubernetes/sidecar/oncegate.yaml",
         "config/sidecar-postgresql.yaml"]


def transport_values(config):
    limits = config["server"].get("limits", {})
    return {"limits": [limits.get(name) for name in ("request_head", "request_body", "in_flight")],
            "timeouts": config["server"].get("timeouts"),
            "upstreams": {str((each.get("timeouts"), each.get("pool"))) for each in config["upstreams"].values()},
            "routes": {str(("idempotency" in route, route.get("upgrade"), route.get("timeouts"), route.get("limits")))
                       for route in config["routes"]}}


def printed(*arguments):
    return parse_documents(run_command(*arguments, "--to", "http://127.0.0.1:3000").stdout)[0]


class Transport(unittest.TestCase):
    def test_configurations_have_the_values_of_the_proxy_command(self):
        expected = transport_values(printed("proxy", "--print-config", "--store", "sqlite:unused.db"))
        configurations = {path: load_document(path) for path in FILES}
        configurations["chart"] = parse_documents(load_document("deploy/helm/oncegate/values.yaml")["config"])[0]
        configurations["init"] = printed("init", "-o", "-")
        for name, config in configurations.items():
            with self.subTest(name):
                self.assertEqual(transport_values(config), expected)
