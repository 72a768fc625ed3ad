"""Runs Helm, kubectl and a Kubernetes control plane on loopback ports. The cluster has no nodes, so no pod starts."""

import contextlib
import json
import os
import secrets
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.harness.paths import ROOT
from tests.harness.ports import free_port
from tests.harness.processes import spawn
from tests.harness.waiting import wait_until

TOOLS = ("helm", "kubectl", "kube-apiserver", "kube-controller-manager", "etcd", "openssl")
TIMEOUT_SECONDS = 120


class CommandError(AssertionError):
    """A command failed. The message contains its output."""


class Cluster:
    """A temporary control plane, with clients that ignore the user's own Kubernetes and Helm settings."""

    def __init__(self):
        missing = [tool for tool in TOOLS if not shutil.which(tool)]
        if missing:
            raise AssertionError(f"These programs are not on PATH: {', '.join(missing)}. Run tests/run.sh --full.")
        self._servers = {}
        with contextlib.ExitStack() as self._cleanup:
            self._directory = Path(self._cleanup.enter_context(tempfile.TemporaryDirectory()))
            self._environment = {"PATH": os.environ["PATH"], "HOME": str(self._directory),
                                 "KUBECONFIG": str(self._directory / "kubeconfig")}
            self._start_api_server(self._start_etcd())
            self._start("kube-controller-manager", "--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false",
                        "--controllers=deployment,replicaset,horizontalpodautoscaling")
            self._cleanup = self._cleanup.pop_all()

    def close(self):
        self._cleanup.close()

    def run(self, *command, stdin="", allow_warnings=True):
        """Runs a command in the repository root and returns its standard output."""
        result = subprocess.run(command, input=stdin, cwd=ROOT, env=self._environment, text=True, capture_output=True,
                                timeout=TIMEOUT_SECONDS, check=False)
        if result.returncode != 0 or (result.stderr and not allow_warnings):
            raise CommandError(result.stderr + result.stdout)
        return result.stdout

    def create_namespace(self):
        """Creates a namespace that enforces the `restricted` Pod Security Standard and returns its name."""
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"generateName": "test-", "labels": labels}}
        return self.run("kubectl", "create", "-f", "-", "-o", "jsonpath={.metadata.name}", stdin=json.dumps(namespace))

    def apply(self, namespace, objects):
        """Applies objects. Unknown fields and server warnings are errors."""
        self.run("kubectl", "apply", "-n", namespace, "--validate=strict", "--warnings-as-errors", "-f", "-",
                 stdin="\n".join(map(json.dumps, objects)))

    def get(self, namespace, kind):
        """Returns all objects of one kind in a namespace."""
        return json.loads(self.run("kubectl", "get", kind, "-n", namespace, "-o", "json"))["items"]

    def wait_until(self, condition, description):
        """Waits for a condition. Fails with the server logs if a server exits or the timeout expires."""
        def check():
            for name, process in self._servers.items():
                assert process.poll() is None, f"{name} exited with status {process.returncode}."
            return condition()

        try:
            return wait_until(check, description, TIMEOUT_SECONDS, pause_seconds=0.25)
        except AssertionError as error:
            for log in self._directory.glob("*.log"):
                error.add_note(f"{log.name}:\n{log.read_text(errors='replace')[-2000:]}")
            raise

    def _start(self, program, *arguments):
        with open(self._directory / f"{program}.log", "wb") as log:
            process = spawn([program, *arguments], cwd=self._directory, env=self._environment,
                            stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self._servers[program] = process
        self._cleanup.callback(process.wait)
        self._cleanup.callback(process.kill)

    def _start_etcd(self):
        client, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        self._start("etcd", f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
                    f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
                    f"--initial-cluster=default={peer}")
        return client

    def _start_api_server(self, etcd_url):
        port, token = free_port(), secrets.token_hex(16)
        self.run("openssl", "genrsa", "-out", self._directory / "account.key", "2048")
        (self._directory / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
        for setting in (("set-cluster", "test", f"--server=https://127.0.0.1:{port}", "--insecure-skip-tls-verify"),
                        ("set-credentials", "admin", f"--token={token}"),
                        ("set-context", "test", "--cluster=test", "--user=admin"), ("use-context", "test")):
            self.run("kubectl", "config", *setting)
        self._start("kube-apiserver", f"--etcd-servers={etcd_url}", f"--secure-port={port}", "--bind-address=127.0.0.1",
                    "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--cert-dir=certificates",
                    "--token-auth-file=tokens.csv", "--authorization-mode=RBAC",
                    "--service-cluster-ip-range=10.96.0.0/24", "--service-account-key-file=account.key",
                    "--service-account-signing-key-file=account.key", "--service-account-issuer=https://localhost")
        self.wait_until(self._is_ready, "the API server is ready")

    def _is_ready(self):
        try:
            return self.run("kubectl", "get", "--raw=/readyz") == "ok"
        except CommandError:
            return False
