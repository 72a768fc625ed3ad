"""Runs third-party clients and servers, such as Node.js and nginx."""

import os
import shutil
import signal
import socket
import subprocess

from .ports import free_port
from .processes import spawn
from .waiting import DEFAULT_TIMEOUT, wait_until

NODE = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "node")
NGINX = shutil.which("nginx") or shutil.which("nginx", path="/usr/sbin")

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


def run(*command, env=None, stdin=None):
    """Runs a command and returns its stdout as bytes. Raises AssertionError if the exit code is not zero."""
    input_options = {"stdin": subprocess.DEVNULL} if stdin is None else {"input": stdin}
    result = subprocess.run(command, capture_output=True, timeout=3 * DEFAULT_TIMEOUT, check=False,
                          env={**os.environ, "no_proxy": "127.0.0.1", **(env or {})}, **input_options)
    if result.returncode != 0:
        raise AssertionError(f"{command}: {result.returncode}\n{result.stderr.decode(errors='replace')}")
    return result.stdout


def node(script, *arguments, env=None):
    return run("node", os.path.join(NODE, script), *map(str, arguments), env=env)


class NodeServer:
    """Runs a Node.js server script, which must print its port as the first line of output."""

    def __init__(self, script, *arguments):
        self._process = spawn(["node", os.path.join(NODE, script), *arguments], stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE)
        self.port = int(self._process.stdout.readline())

    def stop(self):
        self._process.kill()
        self._process.wait()
        self._process.stdout.close()


class Nginx:
    """Runs nginx with `content` in its http block. `{port}` in `content` is replaced with a free port."""

    def __init__(self, directory, content):
        self.port = free_port()
        path = os.path.join(directory, "nginx.conf")
        with open(path, "w", encoding="ascii") as file:
            file.write(NGINX_CONFIG.format(directory=directory, content=content.replace("{port}", str(self.port))))
        self._process = spawn([NGINX, "-p", directory, "-c", path], stdin=subprocess.DEVNULL,
                              stderr=subprocess.DEVNULL, stop_signal=signal.SIGTERM)
        wait_until(self._listening, "nginx accepts connections")

    def _listening(self):
        try:
            socket.create_connection(("127.0.0.1", self.port)).close()
            return True
        except ConnectionRefusedError:
            return False

    def stop(self):
        self._process.terminate()
        self._process.wait()
