"""Tests that `oncegate proxy` does not open another store because the address of its service has changed."""

import os
import pathlib
import re
import shlex
import socket

import pytest

from tests.deploy.snippets import parse_commands, read_blocks
from tests.harness.ports import free_port
from tests.harness.proxy_command import ProxyCommand, ProxyCommandCase
from tests.harness.waiting import wait_until

REFUSAL = "last served another --to"


class MovedServiceCase(ProxyCommandCase):
    def setUp(self):
        super().setUp()
        self.port = free_port()
        self.listen = f"127.0.0.1:{self.port}"
        self.state = pathlib.Path(self.directory, ".local/state/oncegate")
        self.apps = self.upstream(), self.upstream()
        self.blue, self.green = (("--to", f"http://127.0.0.1:{app.port}") for app in self.apps)

    def launch(self, *arguments, **environment):
        """Starts the command on the test's listen address."""
        self._proxies.append(proxy := ProxyCommand(self.directory, arguments, environment, f"c{len(self._proxies)}"))
        proxy.port, proxy.admin_port = self.port, free_port()
        return proxy.start()

    def order(self, *arguments, key="k", **environment):
        """Starts the command, sends one order, stops the command and returns the response."""
        proxy = self.launch(*arguments, **environment)
        response = proxy.order(key)
        self.assertIsNone(proxy.stop())
        return response

    def refusal(self, *arguments, **environment):
        """Returns the arguments of the commands for a moved and for a different service."""
        code, self.errors = self.fail_to_start(*arguments, **{"ONCEGATE_LISTEN": self.listen, **environment})
        self.assertEqual(code, 1, self.errors)
        self.assertIn(REFUSAL, self.errors)
        return [shlex.split(line) for line in re.findall(r"^  oncegate proxy (.*)", self.errors, re.M)]

    def suggestions(self, *arguments):
        """Like refusal(), but without --admin, because launch() chooses that address."""
        return [[*command[:(at := command.index("--admin"))], *command[at + 2:]] for command in self.refusal(*arguments)]


class MovedService(MovedServiceCase):
    def test_command_for_a_moved_service_keeps_the_records(self):
        first = self.order(*self.blue)
        moved, _ = self.suggestions(*self.green)
        self.assertEqual(len(list(self.state.glob("*.db"))), 1)
        self.assert_replay_of(first, self.order(*moved))
        second = self.order(*moved, key="second")
        self.refusal(*self.green)
        self.assert_replay_of(second, self.order(*self.blue, key="second"))
        self.assertEqual([app.hits() for app in self.apps], [1, 1])

    def test_command_for_a_different_service_is_needed_once(self):
        self.order(*self.blue)
        _, different = self.suggestions(*self.green)
        first = self.order(*different)
        self.assertEqual([app.hits() for app in self.apps], [1, 1])
        self.assert_replay_of(first, self.order(*self.green))
        self.refusal(*self.blue)  # Both stores exist now.

    def test_records_of_a_running_or_killed_process_count(self):
        proxy = self.launch(*self.blue)
        proxy.order("k")
        self.refusal(*self.green)
        proxy.kill()
        self.refusal(*self.green)
        self.assertIn("has unexpired records", self.errors)

    def test_another_spelling_of_the_address_and_a_printed_file_are_refused_too(self):
        self.order(*self.blue)
        for arguments in (("--listen", f":{self.port}"), ("--listen", f"0.0.0.0:{self.port}"),
                          ("--set", f"server.listeners[0].bind={self.listen}", "--listen", "127.0.0.1:9")):
            self.refusal(*self.green, *arguments, "--print-config")

    def test_unix_socket(self):
        listen = ("--set", f"server.listeners[0].bind=unix:{self.directory}/a.sock",
                  "--set", f"server.listeners[1].bind={self.listen}")
        self.order(*self.blue, *listen)
        self.refusal(*self.green, *listen)

    def test_unreadable_store_may_have_records(self):
        self.order(*self.blue)
        [store] = self.state.glob("*.db")
        store.write_bytes(b"damaged" * 1000)
        self.refusal(*self.green)
        self.assertIn("may have unexpired records", self.errors)

    def test_damaged_history_needs_a_name_once(self):
        first = self.order(*self.blue)
        [store] = self.state.glob("*.db")
        (self.state / "incoming" / self.listen).write_text("")
        code, errors = self.fail_to_start(*self.green, ONCEGATE_LISTEN=self.listen)
        self.assertEqual(code, 1, errors)
        self.assertIn("the last store of --listen is unknown", errors)
        self.assert_replay_of(first, self.order(*self.green, "--name", store.stem))
        self.assert_replay_of(first, self.order(*self.blue))

    def test_commands_repeat_the_options_but_no_secret(self):
        self.order(*self.blue, "--outgoing")
        policy = "routes[0].idempotency.credentials.ignore=[header:X-A, header:X-B]"
        moved, _ = self.suggestions(*self.green, "--outgoing", "--set", policy, "--label", "a=json:/a,b=json:/b")
        self.assertEqual(moved[:-2], [*self.green, "--listen", self.listen, "--outgoing", "--label", "a=json:/a",
                                      "--label", "b=json:/b", "--set", policy])
        _, errors = self.fail_to_start(*self.green, "--listen", self.listen, "--outgoing",
                                       "--set", "routes[0].headers.request.set.X-Secret=s3cret")
        self.assertEqual(errors.count("  (your command) --name "), 2, errors)
        self.assertNotIn("s3cret", errors)


class NoRefusal(MovedServiceCase):
    def test_store_without_records(self):
        self.launch(*self.blue).stop()
        self.assertEqual(self.order(*self.green).status, 201)
        for file in self.state.glob("*.db*"):
            file.unlink()
        self.assertEqual(self.order(*self.blue).status, 201)

    @pytest.mark.ci
    def test_store_with_expired_records(self):
        self.order(*self.blue, "--set", "routes[0].idempotency.ttl=1s", "--set", "routes[0].idempotency.lease=1s")
        wait_until(lambda: self.run_proxy(*self.green, "--print-config", ONCEGATE_LISTEN=self.listen).returncode == 0,
                   "the record expires", pause_seconds=0.2)
        self.assertEqual(self.order(*self.green).status, 201)

    def test_chosen_stores_neither_cause_nor_end_a_refusal(self):
        self.order(*self.blue)
        for arguments, environment in ((("--name", "orders"), {}), (("--store", "sqlite:a.db"), {}),
                                       (("--observe",), {}), (("--outgoing",), {}), ((), {"ONCEGATE_DB": "b.db"})):
            with self.subTest(arguments=arguments, environment=environment):
                self.assertEqual(self.order(*self.green, *arguments, **environment).status, 201)
        self.refusal(*self.green)

    def test_address_that_last_used_a_named_store(self):
        self.order(*self.blue, "--name", "orders")
        self.assertEqual(self.order(*self.green).status, 201)

    def test_another_listen_address_receives_the_warning(self):
        self.order(*self.blue)
        self.start(*self.green).assert_logged("this --to has no records yet")

    def test_address_is_recorded_only_after_binding(self):
        self.start(*self.blue).order("k")
        self._proxies[-1].stop()
        with socket.create_server(("127.0.0.1", self.port)):
            self.assertEqual(self.fail_to_start(*self.blue, ONCEGATE_LISTEN=self.listen)[0], 2)
        self.run_proxy(*self.blue, "--print-config", ONCEGATE_LISTEN=self.listen)
        self.assertEqual(self.order(*self.green).status, 201)

    def test_port_0(self):
        listen = ("--set", "server.listeners[0].bind=127.0.0.1:0", "--set", f"server.listeners[1].bind={self.listen}")
        for service in (self.blue, self.green):
            self.assertEqual(self.order(*service, *listen).status, 201)

    def test_failure_to_record_the_address_is_a_warning(self):
        os.makedirs(self.state / "incoming" / self.listen / "in-the-way")
        default_store = self.run_proxy(*self.blue, "--print-config").stdout
        proxy = self.launch(*self.blue, "--name", re.search(r"(localhost-[\w-]+)\.db", default_store)[1])
        proxy.assert_logged("warning: cannot write")
        self.assertEqual(proxy.order("k").status, 201)

    def test_commands_of_the_readme_and_the_guide_to_outgoing_calls_in_sequence(self):
        def documented(path, service):
            [command] = (command for block in read_blocks(path) for command in parse_commands(block.text)
                         if command.startswith("oncegate proxy"))
            return re.sub(r"https?://\S+", service[1], command).split()[2:]

        incoming, outgoing = documented("README.md", self.blue), documented("deploy/docs/how-to/outgoing.md", self.green)
        responses = [self.order(*command) for command in (incoming, outgoing, incoming, outgoing)]
        self.assertEqual([(response.status, response.replayed) for response in responses],
                         [(201, False), (201, False), (201, True), (201, True)])
