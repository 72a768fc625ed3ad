"""Runs third-party clients and servers, such as Node.js, nginx and HAProxy."""

import os
import signal
import subprocess
import sys
import tempfile

from .paths import ROOT
from .ports import free_port, is_listening
from .processes import find_program, require_program, spawn
from .waiting import DEFAULT_TIMEOUT, wait_until

NODE = os.path.join(ROOT, "tests/system/node")
APPS = os.path.join(ROOT, "tests/system/apps")

NGINX = find_program("nginx")

NGINX_CONFIG = """\
worker_processes 1;
daemon off;
master_process off;
error_log {directory}/nginx.log warn;
pid {directory}/nginx.pid;
events {{ worker_connections 1024; }}
http {{
  access_log off;
  client_body_temp_path {directory}/nginx-body;
  proxy_temp_path {directory}/nginx-proxy;
  fastcgi_temp_path {directory}/nginx-fastcgi;
  uwsgi_temp_path {directory}/nginx-uwsgi;
  scgi_temp_path {directory}/nginx-scgi;
  {content}
}}
"""

HAPROXY_DEFAULTS = """\
global
  nbthread 1
  maxconn 256
defaults
  mode http
  timeout connect 5s
  timeout client 60s
  timeout server 60s
"""


def run(*command, env=None, stdin=None):
    """Runs a command and returns its stdout as bytes. Raises AssertionError if the exit code is not zero."""
    require_program(command[0])
    input_options = {"stdin": subprocess.DEVNULL} if stdin is None else {"input": stdin}
    result = subprocess.run(command, capture_output=True, timeout=3 * DEFAULT_TIMEOUT, check=False,
                          env={**os.environ, **(env or {})}, **input_options)
    if result.returncode != 0:
        raise AssertionError(f"{command}: {result.returncode}\n{result.stderr.decode(errors='replace')}")
    return result.stdout


def node(script, *arguments, env=None):
    return run("node", os.path.join(NODE, script), *map(str, arguments), env=env)


class PortPrintingServer:
    """Runs a server that prints its port as the first line of output."""

    def __init__(self, command):
        self._process = spawn(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        line = self._process.stdout.readline()
        assert line, f"{command} exited before it printed its port; see the captured error output"
        self.port = int(line)

    def stop(self):
        self._process.kill()
        self._process.wait()
        self._process.stdout.close()


class NodeServer(PortPrintingServer):
    """Runs a script in the folder `node`."""

    def __init__(self, script, *arguments):
        super().__init__(["node", os.path.join(NODE, script), *arguments])


def build_go(directory, source):
    """Builds a file in the folder `apps` into `directory`, and returns the path of the program. The file can import
    only the standard library."""
    program = os.path.join(directory, os.path.splitext(source)[0])
    run("go", "build", "-o", program, os.path.join(APPS, source),
        env={"CGO_ENABLED": "0", "GOCACHE": os.path.join(tempfile.gettempdir(), "oncegate-go-cache")})
    return program


class GoServer(PortPrintingServer):
    """Builds a program with build_go(), and runs it."""

    def __init__(self, directory, source, *arguments):
        super().__init__([build_go(directory, source), *arguments])


class ConfiguredServer:
    """Runs a server that listens on `self.port`, which a subclass writes into the server's configuration."""

    def __init__(self):
        self.port = free_port()

    def _write(self, path, text):
        with open(path, "w", encoding="ascii") as file:
            file.write(text.replace("{port}", str(self.port)))
        return path

    def _start(self, program, *arguments):
        self._process = spawn([program, *arguments], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                              stderr=subprocess.DEVNULL, stop_signal=signal.SIGTERM)
        wait_until(lambda: is_listening(self.port), f"{program} accepts connections")

    def stop(self):
        self._process.terminate()
        self._process.wait()


class Nginx(ConfiguredServer):
    """Runs nginx with `content` in its http block. `{port}` in `content` is replaced with a free port."""

    def __init__(self, directory, content):
        super().__init__()
        path = self._write(f"{directory}/nginx.conf", NGINX_CONFIG.format(directory=directory, content=content))
        self._start(NGINX, "-p", directory, "-c", path)


class Gunicorn(ConfiguredServer):
    """Runs a WSGI application from the folder `apps`. `application` has the form MODULE:NAME."""

    def __init__(self, application, *options):
        super().__init__()
        self._start(sys.executable, "-B", "-m", "gunicorn", "--chdir", APPS, "-b", f"127.0.0.1:{self.port}", *options,
                    application)


class Haproxy(ConfiguredServer):
    """Runs HAProxy with the sections in `content`. `{port}` in `content` is replaced with a free port."""

    def __init__(self, directory, content):
        super().__init__()
        path = self._write(f"{directory}/haproxy-{self.port}.cfg", HAPROXY_DEFAULTS + content + "\n")
        self._start(find_program("haproxy"), "-db", "-f", path)


class Caddy(ConfiguredServer):
    """Runs Caddy on loopback with the sites in `content`. `{port}` in `content` is replaced with a free port."""

    def __init__(self, directory, content):
        super().__init__()
        options = "{\nadmin off\nauto_https off\ndefault_bind 127.0.0.1\ngrace_period 1ms\n}\n"
        path = self._write(f"{directory}/Caddyfile", options + content)
        self._start("env", f"XDG_CONFIG_HOME={directory}", f"XDG_DATA_HOME={directory}", "caddy", "run", "--config",
                    path)


class Traefik(ConfiguredServer):
    """Runs Traefik with one entry point and the dynamic configuration `content`, which it loads after startup."""

    def __init__(self, directory, content):
        super().__init__()
        path = self._write(f"{directory}/routes.toml", content)
        self._start("traefik", f"--entryPoints.web.address=127.0.0.1:{self.port}", f"--providers.file.filename={path}",
                    "--entryPoints.web.transport.lifeCycle.graceTimeOut=1ms", "--global.checkNewVersion=false")


class Varnish(ConfiguredServer):
    """Runs Varnish with its built-in rules in front of a server."""

    def __init__(self, directory, backend_port):
        super().__init__()
        self._start(find_program("varnishd"), "-F", "-j", "none", "-n", f"{directory}/varnish", "-T", "none",
                    "-s", "malloc,8m", "-p", "vsl_space=1m", "-p", "thread_pool_min=5",
                    "-a", f"127.0.0.1:{self.port}", "-b", f"127.0.0.1:{backend_port}")
