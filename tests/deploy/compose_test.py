"""The Compose file: valid, whole in itself, hardened; and what it starts works together, with the same configuration and secrets."""

import os
import subprocess
import unittest

from documents import compose_schema_faults, configuration_faults, document_of, path_of, project_version, text_of

from harness.cases import SystemCase
from harness.client import keyed
from harness.http import response_bytes
from harness.postgres import shared_postgres

PROXIES = ("oncegate-1", "oncegate-2")
SECRETS = ("/run/secrets/admin/token", "/run/secrets/store/url")


class ComposeFile(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.file = document_of("deploy/compose.yaml")
        cls.services = cls.file["services"]
        cls.configuration = document_of("deploy/compose/oncegate.yaml")

    def test_the_schema_holds(self):
        # The published schema is older than the name at the top.
        known = {key: value for key, value in self.file.items() if key != "name"}
        self.assertEqual(compose_schema_faults([known]), [])

    def test_what_is_named_is_there(self):
        """Volumes, mounted files, and services that others wait for, with the check that they wait for."""
        for name, service in self.services.items():
            for volume in service.get("volumes", ()):
                source = volume.split(":")[0]
                there = os.path.exists(path_of("deploy", source)) if source.startswith(".") else source in self.file["volumes"]
                self.assertTrue(there, f"{name}: {volume}")
            waits = service.get("depends_on", {})
            for other in waits:
                self.assertIn(other, self.services, name)
                if isinstance(waits, dict) and waits[other]["condition"] == "service_healthy":
                    self.assertIn("healthcheck", self.services[other], other)
            if "build" in service:
                self.assertEqual(service["image"], f"oncegate:{project_version()}", name)

    def test_everything_is_hardened_and_local(self):
        for name, service in self.services.items():
            self.assertEqual((service["read_only"], service["cap_drop"], service["security_opt"]),
                             (True, ["ALL"], ["no-new-privileges:true"]), name)
            for port in service.get("ports", ()):
                self.assertTrue(port.startswith("127.0.0.1:"), f"{name}: {port}")

    def test_prometheus_asks_the_proxies(self):
        scrape = document_of("deploy/monitoring/prometheus.yaml")["scrape_configs"][0]
        port = self.configuration["admin"]["bind"].rpartition(":")[2]
        self.assertEqual(scrape["static_configs"][0]["targets"], [f"{name}:{port}" for name in PROXIES])
        self.assertEqual(scrape["authorization"]["credentials_file"], SECRETS[0])


class Together(SystemCase):
    def make_secrets(self):
        """Runs the script of the `secrets` service, its volumes being folders here."""
        script = document_of("deploy/compose.yaml")["services"]["secrets"]["command"][0].replace("$$", "$")
        for name in ("admin", "store"):
            os.makedirs(f"{self.directory}/{name}", exist_ok=True)
            script = script.replace(f"/{name}/", f"{self.directory}/{name}/")
        subprocess.run(["sh", "-euc", script], check=True)
        with open(f"{self.directory}/store/url", encoding="ascii") as url, open(f"{self.directory}/admin/token", encoding="ascii") as token:
            return url.read(), token.read()

    def test_the_secrets_are_made_once(self):
        url, token = self.make_secrets()
        self.assertRegex(token, r"^[0-9a-f]{48}$")
        self.assertRegex(url, r"^postgresql://oncegate:[0-9a-f]{48}@postgres/oncegate$")
        self.assertEqual(self.make_secrets(), (url, token))

    def test_the_configuration_is_sound(self):
        text = text_of("deploy/compose/oncegate.yaml")
        self.assertEqual(configuration_faults(text, self.directory, SECRETS), "")

    def test_either_proxy_answers_a_retry_of_the_other(self):
        upstream = self.upstream(response_bytes(201, b"paid"))
        url, token = f"{self.directory}/url", f"{self.directory}/token"
        for path, content in ((url, shared_postgres().new_database()), (token, "0123456789abcdef")):
            with open(path, "w", encoding="ascii") as file:
                file.write(content)
        configuration = document_of("deploy/compose/oncegate.yaml")
        configuration["server"]["listeners"] = []  # the test's own ports take their place
        configuration["admin"]["token_file"], configuration["store"]["url_file"] = token, url
        configuration["upstreams"]["demo"] = {"servers": [f"http://127.0.0.1:{upstream.port}"]}
        one, other = (self.proxy(configuration) for _ in PROXIES)
        first = one.ask("POST", "/v1/payments", keyed('"k"'), b"{}")
        self.assertEqual(first.body, b"paid")
        self.assert_replay_of(first, other.ask("POST", "/v1/payments", keyed('"k"'), b"{}"))
        self.assertEqual(upstream.hits(), 1)
        self.assertEqual(other.admin("/metrics").status, 401)


if __name__ == "__main__":
    unittest.main(verbosity=2)
