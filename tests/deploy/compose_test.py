"""Validates the Compose file, and runs its secret generator and proxy configuration without containers."""

import os
import subprocess
import unittest

import pytest

from tests.deploy.documents import compose_schema_errors, check_configuration, load_document, repo_path, read_text
from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import response_bytes
from tests.harness.postgres import shared_postgres
from tests.harness.proxy import run_command

PROXIES = ("oncegate-1", "oncegate-2")
SECRETS = ("/run/secrets/admin/token", "/run/secrets/store/url", "/run/secrets/metrics/token")


class ComposeFile(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.file = load_document("deploy/compose.yaml")
        cls.services = cls.file["services"]
        cls.configuration = load_document("deploy/compose/oncegate.yaml")

    @pytest.mark.needs("node")
    def test_file_conforms_to_the_compose_schema(self):
        # The published schema predates the top-level `name` key.
        document = {key: value for key, value in self.file.items() if key != "name"}
        self.assertEqual(compose_schema_errors([document]), [])

    def test_referenced_volumes_files_and_services_exist(self):
        for name, service in self.services.items():
            for volume in service.get("volumes", ()):
                source = volume.split(":")[0]
                exists = os.path.exists(repo_path("deploy", source)) if source.startswith(".") else source in self.file["volumes"]
                self.assertTrue(exists, f"{name}: {volume}")
            dependencies = service.get("depends_on", {})
            for dependency in dependencies:
                self.assertIn(dependency, self.services, name)
                if isinstance(dependencies, dict) and dependencies[dependency]["condition"] == "service_healthy":
                    self.assertIn("healthcheck", self.services[dependency], dependency)

    def test_one_service_builds_the_image_without_a_training_run(self):
        (builder,) = (service for service in self.services.values() if "build" in service)
        self.assertNotIn("args", builder["build"])  # image_test.py checks the Dockerfile's default.
        for service in (builder, *(self.services[name] for name in PROXIES)):
            self.assertEqual((service["image"], service["pull_policy"]), (builder["image"], "never"))

    def test_services_are_hardened_and_publish_only_on_loopback(self):
        for name, service in self.services.items():
            self.assertEqual((service["read_only"], service["cap_drop"], service["security_opt"]),
                             (True, ["ALL"], ["no-new-privileges:true"]), name)
            for port in service.get("ports", ()):
                self.assertTrue(port.startswith("127.0.0.1:"), f"{name}: {port}")

    def test_prometheus_scrapes_both_proxies(self):
        scrape = load_document("deploy/monitoring/prometheus.yaml")["scrape_configs"][0]
        port = self.configuration["admin"]["bind"].rpartition(":")[2]
        self.assertEqual(scrape["static_configs"][0]["targets"], [f"{name}:{port}" for name in PROXIES])
        self.assertEqual(scrape["authorization"]["credentials_file"], SECRETS[2])
        (token,) = self.configuration["admin"]["tokens"].values()
        self.assertEqual((token["role"], token["file"]), ("metrics", SECRETS[2]))
        secrets = [volume for volume in self.services["prometheus"]["volumes"] if "/run/secrets" in volume]
        self.assertEqual(secrets, ["metrics-token:/run/secrets/metrics:ro"])
        self.assertIn(secrets[0], self.services[PROXIES[0]]["volumes"])


class ComposeServices(SystemCase):
    def make_secrets(self):
        """Runs the `secrets` service's script with temporary folders as its volumes. Returns (store URL, token)."""
        script = load_document("deploy/compose.yaml")["services"]["secrets"]["command"][0].replace("$$", "$")
        for name in ("admin", "metrics", "store"):
            os.makedirs(f"{self.directory}/{name}", exist_ok=True)
            script = script.replace(f"/{name}/", f"{self.directory}/{name}/")
        subprocess.run(["sh", "-euc", script], check=True)
        with open(f"{self.directory}/store/url", encoding="ascii") as url, open(f"{self.directory}/admin/token", encoding="ascii") as token:
            return url.read(), token.read()

    def test_secrets_are_generated_only_once(self):
        url, token = self.make_secrets()
        self.assertRegex(token, r"^[0-9a-f]{48}$")
        self.assertRegex(url, r"^postgresql://oncegate:[0-9a-f]{48}@postgres/oncegate$")
        self.assertEqual(self.make_secrets(), (url, token))
        with open(f"{self.directory}/metrics/token", encoding="ascii") as metrics:
            self.assertRegex(metrics.read(), f"^(?!{token})[0-9a-f]{{48}}$")

    def test_proxy_configuration_is_valid(self):
        text = read_text("deploy/compose/oncegate.yaml")
        self.assertEqual(check_configuration(text, self.directory, SECRETS), "")

    def test_retry_on_the_second_proxy_is_replayed(self):
        upstream = self.upstream(response_bytes(201, b"paid"))
        url, token = f"{self.directory}/url", f"{self.directory}/token"
        for path, content in ((url, shared_postgres().new_database()), (token, "0123456789abcdef")):
            with open(path, "w", encoding="ascii") as file:
                file.write(content)
        configuration = load_document("deploy/compose/oncegate.yaml")
        configuration["server"]["listeners"] = []  # The harness adds a listener on a free port.
        configuration["admin"]["token_file"], configuration["store"]["url_file"] = token, url
        configuration["upstreams"]["demo"] = {"servers": [f"http://127.0.0.1:{upstream.port}"]}
        proxy_a, proxy_b = (self.proxy(configuration) for _ in PROXIES)
        first = proxy_a.request("POST", "/v1/payments", keyed('"k"'), b"{}")
        self.assertEqual(first.body, b"paid")
        self.assert_replay_of(first, proxy_b.request("POST", "/v1/payments", keyed('"k"'), b"{}"))
        self.assertEqual(upstream.hits(), 1)
        self.assertEqual(proxy_b.admin("/metrics").status, 401)

        environment = load_document("deploy/compose.yaml")["services"][PROXIES[0]]["environment"]
        environment = {name: value.replace(SECRETS[0], token) for name, value in environment.items()}
        listing = run_command("keys", "list", env={**environment, "ONCEGATE_ADMIN": f"127.0.0.1:{proxy_a.admin_port}"})
        self.assertIn("completed", listing.stdout, listing.stderr)
