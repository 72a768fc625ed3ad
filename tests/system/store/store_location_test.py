"""Tests where `oncegate serve` creates an SQLite store that has a relative path."""

import json
import os
import pathlib
import shutil
import subprocess

import pytest

from tests.harness.cases import SystemCase
from tests.harness.mounts import LIBC
from tests.harness.proxy import Oncegate, binary, without_root_access
from tests.harness.waiting import DEFAULT_TIMEOUT

MNT_DETACH = 2


class LocationCase(SystemCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream()
        self.home = pathlib.Path(self.directory).resolve()
        self.elsewhere = self.home / "elsewhere"
        self.elsewhere.mkdir()

    def serve(self, working_directory, url=None):
        """Returns an instance that is not started. Its configuration is in `self.home`."""
        config = self.config(self.app, store={"url": url})
        self._proxies.append(proxy := Oncegate(str(working_directory), config))
        proxy.config_path = str(self.home / "oncegate.yaml")
        return proxy

    def record_key(self, working_directory):
        """Creates a store with one record, and returns the path of the configuration."""
        proxy = self.serve(working_directory).start()
        self.first = proxy.post("k")
        proxy.stop()
        return pathlib.Path(proxy.config_path)

    def command(self, name, config, working_directory, program=None):
        """Returns the exit code and the output of a command."""
        result = subprocess.run([program or binary(), name, "-c", config], cwd=working_directory, text=True,
                                capture_output=True, timeout=DEFAULT_TIMEOUT, check=False)
        return result.returncode, result.stdout + result.stderr

    def assert_refused(self, config, working_directory, expected, program=None):
        for name in ("serve", "migrate"):
            code, output = self.command(name, config, working_directory, program)
            self.assertEqual((code, list(working_directory.glob("*.db*"))), (1, []), output)
            self.assertIn(expected, output)

    def assert_check_reads_the_store(self, config, working_directory):
        self.assertEqual(self.command("check", config, working_directory)[0], 0)
        original = config.read_text()
        changed = json.loads(original)
        changed["routes"][0]["idempotency"]["key"]["from"] = "header:X-Other"
        config.write_text(json.dumps(changed))
        code, output = self.command("check", config, working_directory)
        config.write_text(original)
        self.assertEqual(code, 1, output)
        self.assertIn("abandon_keys", output)


class StoreLocation(LocationCase):
    def refusal(self, url=None):
        proxy = self.serve(self.elsewhere, url).start("spawned")
        self.assertEqual(proxy.wait(), 1)
        self.assertEqual([name for name in os.listdir(self.elsewhere) if ".db" in name], [])
        return proxy.stderr_text()

    def test_start_in_another_directory_names_the_existing_store(self):
        first = self.serve(self.home).start()
        response = first.post("k")
        first.stop()
        url = f"sqlite:{self.home}/oncegate.db"
        self.assertIn(f"set store.url to {url};", self.refusal())
        self.assert_replay_of(response, self.serve(self.elsewhere, url).start().post("k"))

    def test_migrate_creates_no_store_in_another_directory(self):
        proxy = self.serve(self.home).start()
        proxy.stop()
        for command, status in (("check", 0), ("migrate", 1)):
            result = subprocess.run([binary(), command, "-c", proxy.config_path], cwd=self.elsewhere, text=True,
                                    capture_output=True, timeout=DEFAULT_TIMEOUT, check=False)
            self.assertEqual((result.returncode, os.listdir(self.elsewhere)), (status, []), result)
            self.assertIn(f"set store.url to sqlite:{self.home}/oncegate.db;", result.stdout + result.stderr)

    def test_error_names_the_path_that_creates_a_store(self):
        url = f"sqlite:{self.elsewhere}/keys.db"
        self.assertIn(f"to create a new store, set it to {url}", self.refusal("sqlite:keys.db"))
        self.assertEqual(self.serve(self.elsewhere, url).start().post("k").status, 201)

    def test_existing_store_in_the_working_directory_opens(self):
        first = self.serve(self.home).start()
        response = first.post("k")
        first.stop()
        for path in self.home.glob("oncegate.db*"):
            shutil.move(path, self.elsewhere)
        self.assert_replay_of(response, self.serve(self.elsewhere).start().post("k"))

    def test_check_reads_the_store_in_the_folder_of_the_configuration(self):
        self.assert_check_reads_the_store(self.record_key(self.home), self.elsewhere)

    def test_store_beside_the_target_of_a_link(self):
        (link := self.elsewhere / "link.yaml").symlink_to(self.record_key(self.home))
        self.assert_refused(link.name, self.elsewhere, f"set store.url to sqlite:{self.home}/oncegate.db;")
        self.assert_check_reads_the_store(link, self.elsewhere)


@pytest.mark.isolated(mounts=True)
@pytest.mark.ci
class PackagedStore(LocationCase):
    """Has private folders /etc and /var/lib, with the files of the Debian package."""

    def setUp(self):
        super().setUp()
        self.home, self.state = pathlib.Path("/etc/oncegate"), pathlib.Path("/var/lib/oncegate")
        for folder in (self.home, self.state):
            if LIBC.mount(b"tmpfs", bytes(folder.parent), b"tmpfs", 0, None) != 0:
                self.skipTest("cannot mount tmpfs")
            self.addCleanup(LIBC.umount2, bytes(folder.parent), MNT_DETACH)
            folder.mkdir()

    def test_store_is_found_from_any_folder(self):
        config = self.record_key(self.state)
        (link := self.elsewhere / "link.yaml").symlink_to(config)
        for path, folder in ((config, self.home), (config.name, self.home), (config, self.elsewhere),
                             (link, self.elsewhere)):
            self.assert_refused(path, folder, "set store.url to sqlite:/var/lib/oncegate/oncegate.db;")
        for folder in (self.home, self.elsewhere):
            self.assert_check_reads_the_store(config, folder)
        self.assert_replay_of(self.first, self.serve(self.state).start().post("k"))

    def test_service_does_not_replace_a_store_in_the_folder_of_its_configuration(self):
        self.assert_refused(self.record_key(self.home), self.state, "sqlite:/etc/oncegate/oncegate.db;")

    def test_empty_store_beside_the_configuration_does_not_hide_the_real_one(self):
        config = self.record_key(self.state)
        shutil.copy(config, self.elsewhere)
        self.assertEqual(self.command("migrate", config.name, self.elsewhere)[0], 0)
        for path in self.elsewhere.glob("oncegate.db*"):
            shutil.move(path, self.home)
        self.assert_check_reads_the_store(config, self.elsewhere)
        self.assert_replay_of(self.first, self.serve(self.state).start().post("k"))

    def test_permission_error_does_not_count_as_a_missing_store(self):
        config, program = self.record_key(self.state), without_root_access(self.directory)
        self.state.chmod(0)
        self.assert_refused(config, self.home, "/var/lib/oncegate/oncegate.db, which this user cannot inspect", program)
        code, output = self.command("check", config, self.home, program)
        self.assertEqual(code, 0, output)
        self.assertRegex(output, "cannot compare the routes.*/var/lib/oncegate/oncegate.db: Permission denied")

    def test_configuration_in_another_folder_has_its_own_store(self):
        self.record_key(self.state)
        self.home = self.elsewhere
        self.assertFalse(self.serve(self.home).start().post("k").replayed)
