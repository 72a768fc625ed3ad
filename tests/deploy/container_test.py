"""Builds the image with Podman, and runs the `docker run` and `docker exec` commands of the README and the manual.

The base image comes from debootstrap, and micromamba from PATH, so the test needs no registry. The containers use
temporary storage and a private network namespace. The test is skipped if Podman cannot run a container with a published
port.
"""

import json
import os
import resource
import shutil
import signal
import subprocess
import tempfile
import unittest

import pytest

from tests.deploy.documents import project_version, repo_path
from tests.deploy.snippets import read_commands
from tests.harness.paths import ROOT
from tests.harness.processes import spawn
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

pytestmark = [pytest.mark.full, pytest.mark.serial, pytest.mark.timeout(5400)]

MANUAL = "deploy/docs/how-to/install.md"
BASE = "docker.io/library/debian:trixie-slim"
MICROMAMBA = "docker.io/mambaorg/micromamba:2"
IMAGE = f"oncegate:{project_version()}"
BUILD_SECONDS = 4800
PAYMENT = ("curl -sS -i --noproxy '*' http://127.0.0.1:8080/v1/payments -H 'Content-Type: application/json' "
           """-H 'Idempotency-Key: 8e03978e-40d5-43e8-bc93-6894a57f9324' -d '{"amount":100,"currency":"EUR"}'""")

# These settings need neither systemd nor delegated cgroup controllers, and do not raise any resource limit.
CONTAINERS_CONF = """\
[containers]
pids_limit = 0
default_ulimits = {limits}
log_driver = "k8s-file"
[network]
network_backend = "netavark"
firewall_driver = "nftables"
network_config_dir = "{directory}/networks"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
tmp_dir = "{directory}/state"
helper_binaries_dir = ["{prefix}/lib/podman", "/usr/lib/podman", "/usr/libexec/podman"]
"""
STORAGE_CONF = '[storage]\ndriver = "overlay"\ngraphroot = "{directory}/storage"\nrunroot = "{directory}/run"\n'


class Podman:
    """Runs shell commands in `directory`, with Podman on PATH under the name `docker`."""

    def __init__(self, directory):
        self.directory = directory
        program = os.path.realpath(shutil.which("podman"))
        prefix = os.path.dirname(os.path.dirname(program))
        limits = ["{0}={2}:{2}".format(name, *resource.getrlimit(limit))
                  for name, limit in (("nofile", resource.RLIMIT_NOFILE), ("nproc", resource.RLIMIT_NPROC))]
        os.mkdir(f"{directory}/bin")
        os.symlink(program, f"{directory}/bin/docker")
        os.makedirs(f"{directory}/.config/containers")
        self.write(".config/containers/policy.json", '{"default": [{"type": "insecureAcceptAnything"}]}')
        self.environment = {
            **os.environ, "HOME": directory, "PATH": f"{directory}/bin:{prefix}/bin:{os.environ['PATH']}:/usr/sbin",
            "CONTAINERS_CONF": self.write("containers.conf", CONTAINERS_CONF.format(
                directory=directory, prefix=prefix, limits=json.dumps(limits))),
            "CONTAINERS_STORAGE_CONF": self.write("storage.conf", STORAGE_CONF.format(directory=directory))}
        # The namespaces, and all mounts and firewall rules in them, last as long as this process.
        self._holder = spawn(["unshare", "--mount", "--net", "sh", "-ec", "ip link set lo up; echo; exec sleep inf"],
                             stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        self._holder.stdout.readline()

    def write(self, name, text):
        with open(f"{self.directory}/{name}", "w", encoding="utf-8") as file:
            os.fchmod(file.fileno(), 0o644)
            file.write(text)
        return file.name

    def _arguments(self, command, host_network=False):
        return ["nsenter", f"--target={self._holder.pid}", "--mount", *([] if host_network else ["--net"]),
                "env", "-C", self.directory, "bash", "-o", "pipefail", "-c", command]

    def attempt(self, command, seconds=6 * DEFAULT_TIMEOUT, host_network=False):
        """Runs `command` and returns the CompletedProcess."""
        return subprocess.run(self._arguments(command, host_network), env=self.environment, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=seconds, check=False)

    def run(self, command, **options):
        """Runs `command` and returns its standard output. Raises AssertionError if it fails."""
        result = self.attempt(command, **options)
        if result.returncode != 0:
            raise AssertionError(f"{command}: {result.returncode}\n{result.stdout[-4000:]}{result.stderr[-4000:]}")
        return result.stdout

    def start(self, command):
        """Starts `command` in its own process group, and returns its Popen."""
        return spawn(self._arguments(command), env=self.environment, stdin=subprocess.DEVNULL, start_new_session=True)

    def close(self):
        self.attempt("docker rm --all --force --time 0")
        self._holder.kill()
        self._holder.communicate()


def documented(prefix, page=MANUAL):
    return [command for command in read_commands(page) if command.startswith(prefix)]


@unittest.skipIf(os.geteuid() != 0, "debootstrap and Podman's bridge network need root")
@pytest.mark.needs("podman", "debootstrap", "micromamba")
class Container(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        # The default temporary directory may be in memory, and the images need more than 1 GB.
        os.makedirs(repo_path("build"), exist_ok=True)
        directory = tempfile.mkdtemp(prefix="podman-", dir=repo_path("build"))
        cls.addClassCleanup(shutil.rmtree, directory)
        cls.podman = Podman(directory)
        cls.addClassCleanup(cls.podman.close)
        cls.require("docker info")
        cls.import_base_image()
        cls.require(f"docker run --rm -p 8080:8080 {BASE} true")
        cls.build_image()

    @classmethod
    def require(cls, command):
        result = cls.podman.attempt(command)
        if result.returncode != 0:
            raise unittest.SkipTest(f"Podman cannot run here: {command}: {' '.join(result.stderr.split())[-300:]}")

    @classmethod
    def import_base_image(cls):
        # A network that inspects TLS needs the host's additional CAs for the download from conda-forge.
        cls.podman.run("debootstrap --variant=minbase trixie base && "
                       "cp -R --parents /usr/local/share/ca-certificates base && "
                       f"tar -C base -c . | docker import - {BASE}",
                       seconds=BUILD_SECONDS, host_network=True)
        cls.podman.run('install -D "$(command -v micromamba)" tool/usr/bin/micromamba && '
                       f"tar -C tool -c . | docker import - {MICROMAMBA}")

    @classmethod
    def build_image(cls):
        (command,) = documented("docker build")
        # The OCI format does not support HEALTHCHECK.
        cls.podman.run(f"cd '{ROOT}' && {command} --pull=never --network host --format docker",
                       seconds=BUILD_SECONDS, host_network=True)

    def tearDown(self):
        self.podman.run("docker rm --all --force --time 0")

    def start_proxy(self, command):
        """Runs a `docker run` command, and returns (Popen, container ID) once the proxy is ready."""
        def healthy_container():
            self.assertIsNone(process.poll(), command)
            container = self.podman.run("docker ps --quiet --filter volume=oncegate").strip()
            return container and self.podman.attempt(f"docker exec {container} oncegate health").returncode == 0 \
                and container

        process = self.podman.start(command)
        container = wait_until(healthy_container, "the proxy is ready", 3 * DEFAULT_TIMEOUT, pause_seconds=0.2)
        self.podman.run(f"docker healthcheck run {container}")
        return process, container

    def stop_proxy(self, process, container):
        self.podman.run(f"docker stop {container}")
        self.assertEqual(process.wait(DEFAULT_TIMEOUT), 0)

    def assert_replay_of(self, first):
        replay = self.podman.run(PAYMENT)
        self.assertIn("\nIdempotent-Replayed: true\n", replay)
        self.assertEqual(replay.partition("\n\n")[2], first.partition("\n\n")[2])

    def test_readme_demo_replays_a_retry_on_loopback_and_stops_on_ctrl_c(self):
        def demo_is_ready():
            self.assertIsNone(process.poll(), run)
            container = self.podman.run("docker ps --quiet").strip()
            health = f"docker exec {container} oncegate health"
            return container and self.podman.attempt(f"{health} && {health} --live --admin 127.0.0.1:9000") \
                .returncode == 0 and container

        (command,) = documented("docker", "README.md")
        build, run = command.split(" && ")
        self.assertEqual([build], documented("docker build"))  # build_image has run this command.
        process = self.podman.start(run)
        container = wait_until(demo_is_ready, "the demo is ready", 3 * DEFAULT_TIMEOUT, pause_seconds=0.2)
        self.assertEqual(self.podman.run(f"docker port {container}"), "8080/tcp -> 127.0.0.1:8080\n")

        first = self.podman.run(PAYMENT)
        self.assertRegex(first, r"^HTTP/1.1 201 ")
        self.assertNotIn("Idempotent-Replayed", first)
        self.assert_replay_of(first)

        os.killpg(process.pid, signal.SIGINT)  # A terminal sends Ctrl-C to the whole process group.
        self.assertEqual(process.wait(3 * DEFAULT_TIMEOUT), 0)
        self.assertEqual(self.podman.run("docker ps --all --quiet"), "")

    def test_documented_commands_replay_a_retry_and_keep_records_in_the_volume(self):
        with_variables, with_file = documented("docker run")
        (list_keys,) = documented("docker exec")
        self.podman.run("docker network create shop")
        self.podman.run(f"docker run -d --name app --network shop {IMAGE} demo-upstream --bind 0.0.0.0:3000")
        wait_until(lambda: self.podman.attempt("docker exec app oncegate health --live --admin 127.0.0.1:3000")
                   .returncode == 0, "the demo API is ready", pause_seconds=0.2)

        proxy = self.start_proxy(with_variables)
        first = self.podman.run(PAYMENT)
        self.assertRegex(first, r"^HTTP/1.1 201 ")
        self.assertNotIn("Idempotent-Replayed", first)
        self.assert_replay_of(first)
        self.assertIn("completed", self.podman.run(list_keys))
        self.podman.write("custom.yaml", self.podman.run("docker exec oncegate oncegate proxy --print-config"))
        self.stop_proxy(*proxy)

        # This container is not on the application's network, so the response can come only from the volume.
        proxy = self.start_proxy(with_file)
        self.assert_replay_of(first)
        self.stop_proxy(*proxy)
