"""Runs the commands in the tutorial and the README in order, and compares their output with the documented output."""

import os
import re
import subprocess
import unittest

from documents import repo_path
from snippets import read_blocks, parse_commands, parse_file_header

from harness.cases import SystemCase
from harness.client import Connection, keyed
from harness.ports import free_port
from harness.postgres import shared_postgres
from harness.processes import spawn
from harness.programs import NodeServer
from harness.proxy import binary
from harness.proxy_command import private_home
from harness.waiting import DEFAULT_TIMEOUT, wait_until

# Headers to ignore when comparing output. Date depends on the time, and Content-Length depends on the number of digits
# in a port number in the body.
VARIABLE_HEADERS = re.compile(r"^(Date|Content-Length): .*\n", re.M)


class WalkthroughCase(SystemCase):
    """Runs documented commands, replacing the documented ports with free ones."""

    def setUp(self):
        super().setUp()
        self.processes, self.last_command = {}, None
        self.addresses = {f"127.0.0.1:{documented}": f"127.0.0.1:{free_port()}" for documented in (8080, 9000, 9901)}
        self.addCleanup(lambda: [self.stop(name) for name in list(self.processes)])

    def replace_addresses(self, text):
        for documented, address in self.addresses.items():
            text = text.replace(documented, address)
        return text

    def run_shell(self, command):
        result = subprocess.run(["bash", "-euo", "pipefail", "-c", command], cwd=self.directory, text=True,
                                capture_output=True, stdin=subprocess.DEVNULL, timeout=DEFAULT_TIMEOUT, check=False,
                                env=self.environment())
        self.assertEqual(result.returncode, 0, f"{command}\n{result.stdout}{result.stderr}")
        return result.stdout

    def environment(self):
        """Returns an environment whose `oncegate` command defaults to this test's admin listener."""
        path = os.path.join(self.directory, "bin")
        os.makedirs(path, exist_ok=True)
        with open(f"{path}/oncegate", "w", encoding="utf-8") as file:
            os.fchmod(file.fileno(), 0o755)
            file.write(f'#!/bin/sh\ncase "$1 $*" in *--admin*|*" -c "*) ;; health*|keys*) set -- "$@" --admin '
                       f'http://{self.addresses["127.0.0.1:9901"]} ;; esac\nexec {binary()} "$@"\n')
        return {**os.environ, **private_home(self.directory), "PATH": f"{path}:{os.environ['PATH']}",
                "no_proxy": "127.0.0.1"}

    def start(self, command):
        """Starts a server in the background, after stopping any earlier run of the same subcommand."""
        name = command.split()[1]
        self.stop(name)
        with open(f"{self.directory}/{name}.log", "ab") as log:
            self.processes[name] = spawn([binary(), *command.split()[1:]], cwd=self.directory, env=self.environment(),
                                         stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        port, path = ("127.0.0.1:9000", "/healthz") if name == "demo-upstream" else ("127.0.0.1:9901", "/readyz")
        wait_until(lambda: self.is_ready(int(self.addresses[port].rpartition(":")[2]), path), f"{command} is ready")

    def stop(self, name):
        if name in self.processes:
            process = self.processes.pop(name)
            process.terminate()
            self.assertEqual(process.wait(DEFAULT_TIMEOUT), 0, name)

    @staticmethod
    def is_ready(port, path):
        try:
            with Connection(port) as connection:
                return connection.request("GET", path).status == 200
        except (OSError, AttributeError):
            return False

    def run_transcript(self, text):
        """Runs a `$ command` block and checks its output. A block without a command repeats the previous one."""
        command, expected = self.last_command, text
        if text.startswith("$ "):
            lines = re.match(r"\$ ((?:.*\\\n)*.*)\n", text)
            command, expected = lines.group(1), text[lines.end():]
        self.last_command = command
        actual = self.run_shell(self.replace_addresses(command).replace("curl ", "curl -s ")).replace("\r", "")
        self.assert_output(VARIABLE_HEADERS.sub("", self.replace_addresses(expected)), VARIABLE_HEADERS.sub("", actual))

    def assert_output(self, expected, actual):
        """Compares output, ignoring line wrapping. An ellipsis matches omitted headers or trailing JSON members."""
        expected, actual = (text.replace("\n ", "").strip() for text in (expected, actual))
        if reference := re.search(r"Reference: ([0-9a-f]{32})", actual):  # It depends on the store's random secret.
            expected = re.sub(r"(?<=Reference: )[0-9a-f]{32}", reference.group(1), expected)
        pattern = re.escape(expected).replace(re.escape("...\n"), r"(?:.+\n)*").replace(re.escape(", ..."), ",.*")
        self.assertRegex(actual, rf"\A{pattern}\Z")


class Tutorial(WalkthroughCase):
    PAGE = "deploy/docs/tutorial.md"

    def test_all_steps_succeed_in_order(self):
        postgres = shared_postgres()
        replacements = {"sudo -u postgres psql": f"psql -h 127.0.0.1 -p {postgres.port} -U postgres",
               "@127.0.0.1/": f"@127.0.0.1:{postgres.port}/"}
        for language, text in read_blocks(self.PAGE):
            for documented, replacement in replacements.items():
                text = text.replace(documented, replacement)
            if language == "yaml":
                self.write(self.replace_addresses(text))
            elif language == "sh":
                for command in parse_commands(text):
                    self.run_step(self.replace_addresses(command))
            else:
                self.run_transcript(text)
        self.assertEqual(postgres.sql("oncegate", "SELECT count(*) FROM oncegate.records"), "1")

    def write(self, text):
        mode, name = parse_file_header(text)
        if mode == "w":
            text += f"admin: {{ bind: {self.addresses['127.0.0.1:9901']} }}\n"
        with open(os.path.join(self.directory, name), mode, encoding="utf-8") as file:
            file.write(text)

    def run_step(self, command):
        if command.startswith("oncegate demo-upstream"):
            self.start(f"{command} --bind {self.addresses['127.0.0.1:9000']}")
        elif command.startswith("oncegate serve"):
            self.start(command)
        else:
            if command.startswith("oncegate migrate"):  # The reader stops the proxy first.
                self.stop("serve")
            self.run_shell(command)


class Readme(WalkthroughCase):
    def setUp(self):
        super().setUp()
        self.blocks = [text for language, text in read_blocks("README.md") if not language]

    def command(self, part):
        """Returns the only documented command that contains `part`."""
        command, = (command for text in self.blocks for command in parse_commands(text) if part in command)
        return command

    def start_proxy(self, part):
        self.start(self.replace_addresses(f"{self.command(part)} --listen 127.0.0.1:8080 --admin 127.0.0.1:9901"))

    def test_request_and_replay_match_the_documented_output(self):
        self.start(self.replace_addresses(f"{self.command('demo-upstream').removesuffix(' &')} --bind 127.0.0.1:9000"))
        self.start_proxy("--to http://127.0.0.1:9000")
        transcripts = [text for text in self.blocks if text.startswith(("$ ", "HTTP/"))]
        self.assertEqual(len(transcripts), 2)
        for text in transcripts:
            self.run_transcript(text)

    def test_reference_identifies_the_order_and_resolves_the_record(self):
        def order(key):
            with Connection(int(self.addresses["127.0.0.1:8080"].rpartition(":")[2])) as connection:
                return connection.request("POST", "/orders", keyed(key), b'{"order_id":"lost"}')

        shop = NodeServer("express_shop.mjs", "127.0.0.1", "0")
        self.addCleanup(shop.stop)
        self.addresses["127.0.0.1:3000"] = f"127.0.0.1:{shop.port}"
        self.start_proxy("--label")
        show, resolve, release = (command for text in self.blocks if "REFERENCE" in text
                                  for command in parse_commands(text))
        # After the release, the service receives the request again and loses the response again.
        for key, command, final_status in (("k1", resolve, 201), ("k2", release, 502)):
            order(key)
            conflict = order(key)
            self.assert_problem(conflict, "outcome-unknown")
            reference = conflict.json()["reference"]
            self.assertRegex(self.run_shell(show.replace("REFERENCE", reference)), r"(?s)/orders.*order\W+lost")
            self.run_shell(command.replace("REFERENCE", reference))
            self.assertEqual(order(key).status, final_status)


class Quickstart(unittest.TestCase):
    def test_two_requests_create_one_payment(self):
        if binary() != repo_path("build/release/src/oncegate"):
            self.skipTest("the script builds the release binary, which is not the binary under test")
        result = subprocess.run([repo_path("deploy/quickstart.sh"), "--once"], text=True, capture_output=True,
                                stdin=subprocess.DEVNULL, timeout=5 * DEFAULT_TIMEOUT, check=False)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        self.assertIn("two requests, one payment", result.stdout)
