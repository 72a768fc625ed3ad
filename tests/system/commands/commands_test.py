"""Tests the commands check, explain, migrate, health and demo-upstream, and the --version and --help options."""

import json
import os
import re
import subprocess

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.certificates import CertificateAuthority
from tests.harness.client import Connection, keyed
from tests.harness.http import response_bytes
from tests.harness.ports import free_port
from tests.harness.processes import spawn
from tests.harness.proxy import binary, run_command
from tests.harness.waiting import wait_until

VALID_CONFIG = """\
server:
  listeners:
    - bind: 127.0.0.1:8080
store:
  url: sqlite:test.db
upstreams:
  app:
    servers: [http://127.0.0.1:9000]
policies:
  money: { preset: ietf, ttl: 72h }
routes:
  - name: pay
    match: { host: api.example.com, methods: [POST], path: /v1/payments }
    upstream: app
    idempotency:
      policy: money
      key: { syntax: any }
      scope: [route, caller]
      lease: 30s
  - name: rest
    match: { path: /** }
    upstream: app
"""

# (text to replace, replacement, acceptable line numbers for the error, words that the message must contain)
CONFIG_ERRORS = [
    ("    upstream: app\n    idempotency", "    upsteam: app\n    idempotency", {14}, ["upsteam", "upstream"]),
    ("[http://127.0.0.1:9000]", "[http://127.0.0.1:99999]", {8}, []),
    ("ttl: 72h", "ttl: 72 parsecs", {10}, ["ttl"]),
    ("policy: money", "policy: monye", {16}, ["monye", "money"]),
    ("syntax: any", "syntax: loose", {17}, ["loose"]),
    ("      scope: [route, caller]\n", "      fingerprint: off\n", {15, 16}, ["scope"]),
    ("lease: 30s", "lease: 100h", {10, 19}, ["lease"]),
    ("name: rest", "name: pay", {12, 20}, ["pay"]),
    ("    upstream: app\n    idempotency", "    upstream: ap\n    idempotency", {14}, ["ap"]),
    ("bind: 127.0.0.1:8080", "bind: [1, 2]", {3}, ["bind"]),
    ("url: sqlite:test.db", "url: mysql://x", {5}, []),
    ("methods: [POST]", "methods: [POST], methods: [GET]", {13}, ["methods"]),
    ("path: /v1/payments", "path: v1/payments", {13}, []),
    ("preset: ietf", "preset: ieft", {10}, ["ieft", "ietf"]),
]


class ConfigFileCase(SystemCase):
    def write(self, text):
        path = os.path.join(self.directory, "oncegate.yaml")
        with open(path, "w", encoding="utf-8") as file:
            file.write(text)
        return path


class Check(ConfigFileCase):
    def test_valid_file_passes_without_warnings(self):
        result = run_command("check", "-c", self.write(VALID_CONFIG))
        self.assertEqual((result.returncode, result.stderr), (0, ""), result.stdout)

    def test_handoff_expect_is_rejected(self):
        text = VALID_CONFIG.replace("  app:\n", "  app:\n    handoff: expect\n")
        result = run_command("check", "-c", self.write(text))
        self.assertEqual(result.returncode, 1, result.stderr)
        self.assertRegex(result.stderr, "handoff.*auto.*confirm.*fresh.*reuse")

    def test_errors_include_source_location(self):
        """Each error is reported as FILE:LINE:COL: message, and the exit code is 1."""
        for old, new, lines, words in CONFIG_ERRORS:
            with self.subTest(new):
                self.assertIn(old, VALID_CONFIG)
                path = self.write(VALID_CONFIG.replace(old, new, 1))
                result = run_command("check", "-c", path)
                self.assertEqual(result.returncode, 1, result)
                output = result.stdout + result.stderr
                reported_lines = {int(number) for number in re.findall(re.escape(path) + r":(\d+):\d+: \S", output)}
                self.assertTrue(lines & reported_lines, output)
                for word in words:
                    self.assertIn(word, output)

    def test_all_errors_are_reported_in_one_run(self):
        text = (VALID_CONFIG.replace("ttl: 72h", "ttl: soon").replace("syntax: any", "syntax: loose")
                .replace("name: rest", "nmae: rest"))
        result = run_command("check", "-c", self.write(text))
        output = result.stdout + result.stderr
        self.assertEqual(result.returncode, 1)
        for line in (10, 17, 20):
            self.assertRegex(output, rf"oncegate\.yaml:{line}:\d+: ")

    def test_invalid_yaml_and_missing_file(self):
        """In both cases, `check` exits with code 1. The syntax error includes its location."""
        path = self.write("server:\n  listeners: [\n")
        result = run_command("check", "-c", path)
        self.assertEqual(result.returncode, 1)
        self.assertRegex(result.stdout + result.stderr, r"oncegate\.yaml:\d+:\d+: ")
        result = run_command("check", "-c", path + ".absent")
        self.assertEqual(result.returncode, 1)
        self.assertIn(".absent", result.stdout + result.stderr)

    def test_environment_variables_are_expanded(self):
        """Covers `${NAME}` and `${NAME:-default}`. An unset variable is reported with its location."""
        text = VALID_CONFIG.replace("http://127.0.0.1:9000", '"http://${APP_HOST}:${APP_PORT:-9000}"')
        path = self.write(text)
        self.assertEqual(run_command("check", "-c", path, env={"APP_HOST": "127.0.0.1"}).returncode, 0)
        result = run_command("check", "-c", path)
        self.assertEqual(result.returncode, 1)
        self.assertRegex(result.stdout + result.stderr, r"oncegate\.yaml:8:\d+: .*APP_HOST")

    def test_probe_and_observe_settings_are_accepted(self):
        for old, new in (("lease: 30s", "unknown_outcome: ask\n      ask: { get: '/p/{key}' }"),
                         ("lease: 30s", "mode: observe")):
            result = run_command("check", "-c", self.write(VALID_CONFIG.replace(old, new)))
            self.assertEqual(result.returncode, 0, result)


class Explain(ConfigFileCase):
    def test_route_policy_and_key(self):
        """The output shows the route, each setting with its source, and the request's key and scope."""
        result = run_command("explain", "-c", self.write(VALID_CONFIG), "POST",
                             "http://api.example.com/v1/payments?x=1",
                             "-H", 'Idempotency-Key: "abc"', "-H", "Authorization: Bearer t")
        self.assertEqual(result.returncode, 0, result)
        for expected in ("pay", "money", "72h", "abc", "caller", "lease", "default"):
            self.assertIn(expected, result.stdout)

    def test_passthrough_route_and_missing_arguments(self):
        """The output names the pass-through route. Omitting the request is a usage error."""
        result = run_command("explain", "-c", self.write(VALID_CONFIG), "GET", "http://api.example.com/other")
        self.assertEqual(result.returncode, 0, result)
        self.assertIn("rest", result.stdout)
        self.assertEqual(run_command("explain", "-c", self.write(VALID_CONFIG)).returncode, 1)


class Migrate(OnPostgres, ConfigFileCase):
    def test_migrate_creates_schema_unless_print_is_set(self):
        """Migration is idempotent, and a proxy with `migrate: never` can use the resulting schema."""
        path = self.write(VALID_CONFIG.replace("sqlite:test.db", f"{self.store_url()}\n  schema: {self.schema}"))
        tables = f"SELECT count(*) FROM information_schema.tables WHERE table_schema = '{self.schema}'"
        result = run_command("migrate", "-c", path, "--print")
        self.assertEqual(result.returncode, 0, result)
        self.assertIn("CREATE TABLE", result.stdout.upper())
        self.assertEqual(self.sql(tables), "0")
        for _ in range(2):
            result = run_command("migrate", "-c", path)
            self.assertEqual(result.returncode, 0, result)
        self.assertNotEqual(self.sql(tables), "0")
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream, store={"migrate": "never"}))
        self.assertTrue([proxy.post('"k"') for _ in range(2)][1].replayed)

    def test_unreachable_store_exits_with_2(self):
        result = run_command("migrate", "-c", self.write(VALID_CONFIG.replace(
            "sqlite:test.db", f"postgresql://postgres@127.0.0.1:{free_port()}/x\n  timeout: 20ms")))
        self.assertEqual(result.returncode, 2, result)
        self.assertIn("waiting up to 300ms for the database", result.stderr)


class Help(SystemCase):
    def test_version_and_help(self):
        """Every command supports --help. Invalid arguments cause exit code 1."""
        self.assertRegex(run_command("--version").stdout, r"\d+\.\d+\.\d+")
        main_help = run_command("--help")
        self.assertEqual(main_help.returncode, 0)
        for command in ("serve", "check", "explain", "migrate", "health", "demo-upstream"):
            self.assertIn(command, main_help.stdout)
            result = run_command(command, "--help")
            self.assertEqual(result.returncode, 0, command)
            self.assertTrue(result.stdout.strip())
        for arguments in (["no-such-command"], ["serve"], ["serve", "--no-such-option"], ["check"], []):
            self.assertEqual(run_command(*arguments).returncode, 1, arguments)

    def test_every_command_has_examples_with_valid_options(self):
        pending = [[]]
        while pending:
            command = pending.pop()
            text = run_command(*command, "--help").stdout
            names = re.findall(r"^  (\S+)", text.partition("\nSubcommands:\n")[2].partition("\n\n")[0], re.M)
            pending += [[*command, name] for name in names]
            with self.subTest(command):
                examples = text.partition("\nExamples:\n")[2].partition("\n\n")[0]
                self.assertIn(" ".join(["oncegate", *command]), examples)
                own = [line for line in examples.splitlines() if " ".join(command) in line and not names]
                for option in re.findall(r" (--?[a-zA-Z][a-z-]*)", " ".join(own)):
                    self.assertRegex(text, rf"(?m)^  (\S+,)?{option}\b")

    def test_misspelled_command_gets_a_suggestion(self):
        for arguments, message in ((["sevre"], "'sevre'; did you mean 'serve'?"),
                                   (["sevre", "-c", "a.yaml"], "'sevre'; did you mean 'serve'?"),
                                   (["porxy", "--help"], "'porxy'; did you mean 'proxy'?"),
                                   (["kyes", "list"], "'kyes'; did you mean 'keys'?"),
                                   (["keys", "lsit", "--json"], "'lsit'; did you mean 'list'?"),
                                   (["launch"], "'launch'; expected one of proxy, ")):
            result = run_command(*arguments)
            self.assertEqual(result.returncode, 1, arguments)
            self.assertIn(f"unknown command {message}", result.stderr)
        self.assertNotIn("unknown command", run_command("check", "-c", "a.yaml", "extra").stderr)


class Health(SystemCase):
    def run_health(self, proxy, *arguments):
        return run_command("health", "--admin", f"http://127.0.0.1:{proxy.admin_port}", *arguments)

    def test_ready_proxy_is_healthy(self):
        """The admin address comes from --admin or from the configuration file, even if the file has become invalid."""
        _, proxy = self.setup_pair()
        self.assertEqual((self.run_health(proxy).returncode, self.run_health(proxy, "--live").returncode), (0, 0))
        self.assertEqual(run_command("health", "-c", proxy.config_path).returncode, 0)
        with open(proxy.config_path, encoding="utf-8") as file:
            text = file.read()
        with open(proxy.config_path, "w", encoding="utf-8") as file:
            file.write(text.replace('"upstreams"', '"upstraems"'))
        self.assertEqual(run_command("check", "-c", proxy.config_path).returncode, 1)
        self.assertEqual(run_command("health", "-c", proxy.config_path).returncode, 0)

    def test_proxy_without_store_is_live_but_not_ready(self):
        """The command prints the reason to standard error."""
        store = {"url": f"postgresql://postgres@127.0.0.1:{free_port()}/x"}
        proxy = self.proxy(self.config(self.upstream(), store=store), until="alive")
        result = self.run_health(proxy)
        self.assertEqual(result.returncode, 1)
        self.assertIn("store", result.stderr)
        self.assertEqual(self.run_health(proxy, "--live").returncode, 0)

    def test_every_failure_exits_with_1(self):
        """Container engines reserve exit code 2. Covers a refused connection, a timeout, an error response and invalid
        arguments."""
        blackhole, other = self.blackhole_listener(), self.upstream(response_bytes(500))
        for url in (f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{blackhole.port}",
                    f"http://127.0.0.1:{other.port}", "https://127.0.0.1:1", "unix:/run/x", "nonsense"):
            result = run_command("health", "--admin", url)
            self.assertEqual(result.returncode, 1, url)
        self.assertTrue(result.stderr)
        self.assertEqual(run_command("health", "-c", f"{self.directory}/absent.yaml").returncode, 1)


class DemoUpstream(SystemCase):
    def test_retried_payment_is_replayed(self):
        """A retry returns the original payment, and a new key creates a new payment."""
        port = free_port()
        process = spawn([binary(), "demo-upstream", "--bind", f"127.0.0.1:{port}"],
                        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(lambda: (process.kill(), process.wait()))

        def try_connect():
            try:
                return Connection(port)
            except ConnectionRefusedError:
                return None

        wait_until(try_connect, "the demo upstream listens").close()
        stub = self.upstream()
        config = self.config(stub, upstreams={"app": {"servers": [f"http://127.0.0.1:{port}"]}})
        config["routes"][0]["match"]["path"] = "/v1/payments"
        proxy = self.proxy(config)
        payment = b'{"amount":100,"currency":"eur"}'
        first = proxy.request("POST", "/v1/payments", keyed('"k"'), payment)
        self.assertEqual(first.status // 100, 2, first)
        json.loads(first.body)
        self.assert_replay_of(first, proxy.request("POST", "/v1/payments", keyed('"k"'), payment))
        other = proxy.request("POST", "/v1/payments", keyed('"k2"'), payment)
        self.assertNotEqual(other.body, first.body)


class InvalidCertificates(SystemCase):
    def test_check_and_serve_report_invalid_certificate_or_key(self):
        """Both commands exit with code 1 before binding a listener or opening the store."""
        authority = CertificateAuthority(self.directory)
        one, other = authority.issue("one.example"), authority.issue("two.example")
        for certificate, key in ((one[0], other[1]), (one[1], one[1])):
            path = os.path.join(self.directory, "bad.yaml")
            with open(path, "w", encoding="ascii") as file:
                file.write(f"""
server: {{ listeners: [ {{ bind: "127.0.0.1:0", tls: {{ certificate: {certificate}, private_key: {key} }} }} ] }}
store: {{ url: "sqlite:{self.directory}/never.db" }}
upstreams: {{ app: {{ servers: ["http://127.0.0.1:9"] }} }}
routes: [ {{ name: all, match: {{ path: /** }}, upstream: app }} ]
""")
            for command in ("check", "serve"):
                result = run_command(command, "-c", path)
                self.assertEqual(result.returncode, 1, result)
                self.assertIn("bad.yaml: listener 127.0.0.1:0: ", result.stderr)
        self.assertFalse(os.path.exists(f"{self.directory}/never.db"))
