"""Third-party servers with their own clients."""

import hashlib
import json
import os
import random
import re
import shutil
import subprocess
import tarfile
import tempfile
import uuid
from pathlib import Path

from tests.harness.client import Connection
from tests.harness.paths import ROOT
from tests.harness.ports import free_port
from tests.harness.programs import ConfiguredServer, Nginx, PortPrintingServer, find_program
from tests.harness.waiting import DEFAULT_TIMEOUT

PACKAGES = ROOT / "tests/differential/packages"
MEGABYTE = 1_000_000


class ClientError(Exception):
    """A client has reported a failure."""


def run(*command, cwd=None):
    """Runs a client without the user's settings, and returns its output. Raises ClientError if it fails."""
    environment = {name: os.environ[name] for name in ("PATH", "CURL_HOME")} | {"HOME": str(cwd or "/nonexistent")}
    result = subprocess.run(command, cwd=cwd, env=environment,
                            stdin=subprocess.DEVNULL, capture_output=True, timeout=6 * DEFAULT_TIMEOUT, check=False)
    if result.returncode != 0:
        raise ClientError(f"{command}: {result.stdout[-1000:]} {result.stderr[-1000:]}")
    return result.stdout


class Service:
    """A running server. A subclass has `port` and `stop()`, and implements `client(address, work, large)`."""

    scheme = "http"

    def use(self, port, large=False):
        """Runs the client against `port`, and returns a result that is the same in every successful run. Raises
        ClientError if the client fails. With `large`, a client that uploads files uploads more data."""
        with tempfile.TemporaryDirectory() as work:
            return self.client(f"127.0.0.1:{port}", Path(work), large)


class Files(Service, Nginx):
    """nginx as a file server, with curl."""

    def __init__(self, directory):
        super().__init__(directory, f"""server {{ listen 127.0.0.1:{{port}}; root {directory};
            dav_methods PUT DELETE; client_max_body_size 0; }}""")

    def client(self, address, work, large):
        (work / "file").write_bytes(b"0123456789" * 10_000)
        curl = ["curl", "-fsS", "-w", " %{http_code}", f"http://{address}/{uuid.uuid4()}"]
        return [run(*curl, *options) for options in (["-T", work / "file"], [], ["-r", "99995-"], ["-X", "DELETE"])]


class Apache(Service, ConfiguredServer):
    """Apache httpd with WebDAV, git-http-backend under /git, and Digest authentication under /digest."""

    def __init__(self, directory, directives=""):
        super().__init__()
        self.root = Path(directory)
        modules = ("mpm_prefork", "authz_core", "authz_user", "authn_core", "authn_file", "auth_digest", "alias", "env",
                   "cgi", "dav", "dav_fs", "headers", "proxy", "proxy_http")
        (self.root / "files/digest").mkdir(parents=True)
        (self.root / "users").write_text(f"user:test:{hashlib.md5(b'user:test:secret').hexdigest()}\n")
        self.grant_access()
        path = self._write(self.root / "httpd.conf", "".join(
            f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so\n" for name in modules) + f"""
            ServerName localhost
            Listen 127.0.0.1:{{port}}
            User nobody
            Group nogroup
            DefaultRuntimeDir .
            PidFile httpd.pid
            ErrorLog error.log
            DocumentRoot files
            DavLockDB locks
            SetEnv GIT_PROJECT_ROOT {directory}
            SetEnv GIT_HTTP_EXPORT_ALL 1
            ScriptAlias /git/ {run("git", "--exec-path").decode().strip()}/git-http-backend/
            <Directory {directory}/files>
                Dav On
            </Directory>
            <Location /digest>
                AuthType Digest
                AuthName test
                AuthUserFile users
                Require valid-user
            </Location>
            {directives}
            """)
        # Apache signals its whole process group when it stops. NO_DETACH gives it a group of its own.
        self._start(find_program("apache2"), "-DNO_DETACH", "-d", directory, "-f", path)

    def grant_access(self):
        """Gives the files to the user that Apache changes to if root starts it."""
        if os.geteuid() == 0:
            self.root.parent.chmod(0o711)
            run("chown", "-R", "nobody", self.root)


class WebDav(Apache):
    def client(self, address, work, large):
        report = run("litmus", f"http://{address}/", cwd=work)
        return re.findall(r"summary for.*|WARNING.*", report.decode("latin-1"))


class Git(Apache):
    def client(self, address, work, large):
        def git(*arguments):
            return run("git", "-c", "user.name=Test", "-c", "user.email=test@example.com", "-c", "core.compression=0",
                       *arguments, cwd=work)

        remote, url = self.root / "test.git", f"http://{address}/git/test.git"
        shutil.rmtree(remote, ignore_errors=True)
        git("init", "--bare", "-b", "main", remote)
        for setting in (("http.receivepack", "true"), ("core.compression", "0")):
            git("-C", remote, "config", *setting)
        self.grant_access()
        # Git sends a pack of more than 1 MiB with chunked encoding.
        content = random.randbytes(MEGABYTE) * (80 if large else 2)
        (work / "file").write_bytes(content)
        git("init", "-b", "main")
        git("add", "file")
        git("commit", "-m", "Add a file")
        git("push", url, "main")
        git("clone", url, "copy")
        assert (work / "copy/file").read_bytes() == content
        return "cloned"


class Registry(Service, ConfiguredServer):
    """The Distribution container registry, with skopeo."""

    def __init__(self, directory):
        super().__init__()
        config = {"version": "0.1", "storage": {"filesystem": {"rootdirectory": directory}},
                  "http": {"addr": "127.0.0.1:{port}"}}
        self._start("docker-registry", "serve", self._write(f"{directory}/config.yml", json.dumps(config)))

    def client(self, address, work, large):
        (work / "file").write_bytes(random.randbytes(20 * MEGABYTE if large else 100_000))
        with tarfile.open(work / "layer.tgz", "w:gz", compresslevel=0) as layer:
            layer.add(work / "file", "file")
        image, copy = f"docker://{address}/{uuid.uuid4()}", ["skopeo", "--insecure-policy", "copy"]
        run(*copy, "--dest-no-creds", "--dest-tls-verify=false", "tarball:layer.tgz", image, cwd=work)
        run(*copy, "--src-no-creds", "--src-tls-verify=false", image, "dir:copy", cwd=work)
        assert (work / "copy" / hashlib.sha256((work / "layer.tgz").read_bytes()).hexdigest()).exists()
        return "pulled"


class Etcd(Service, ConfiguredServer):
    scheme = "h2c"

    def __init__(self, directory):
        super().__init__()
        url = f"http://127.0.0.1:{self.port}"
        self._start("etcd", f"--data-dir={directory}", f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
                    f"--listen-peer-urls=http://127.0.0.1:{free_port()}")
        run("etcdctl", f"--endpoints={url}", f"--command-timeout={DEFAULT_TIMEOUT}s", "put", "ready", "yes")

    def client(self, address, work, large):
        etcdctl = ["etcdctl", f"--endpoints={address}", f"--command-timeout={DEFAULT_TIMEOUT}s"]
        commands = ["put a 1", "get a", "del a", *(["lock job true", "snapshot save copy"] if large else [])]
        return [run(*etcdctl, *command.split(), cwd=work) for command in commands]


class NodeService(Service, PortPrintingServer):
    """The server and the client that the module `name` in the folder `packages` exports."""

    def __init__(self, name, *arguments):
        super().__init__(["node", PACKAGES / "main.mjs", name, *arguments])
        self._control_port = int(self._process.stdout.readline())

    def call(self, function, *arguments):
        """Returns the result of an exported function. Raises ClientError if the function throws."""
        with Connection(self._control_port, 6 * DEFAULT_TIMEOUT) as connection:
            response = connection.request("POST", f"/{function}", body=json.dumps(arguments).encode())
        if response.status != 200:
            raise ClientError(response.body.decode())
        return response.json()

    def client(self, address, work, large):
        return self.call("client", f"http://{address}", 20 * MEGABYTE if large else 100_000)
