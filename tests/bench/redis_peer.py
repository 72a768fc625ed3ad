"""Runs the hand-written alternative to Oncegate: nginx with a Lua handler that stores its records in Redis."""

import os
import shutil
import socket

from tests.bench.nginx import NginxProcess
from tests.harness.ports import free_port
from tests.harness.waiting import wait_until
from tests.peers.redis_server import RedisServer

CONFIG = os.path.join(os.path.dirname(os.path.abspath(__file__)), "nginx-lua.conf")
MODULES = "/usr/lib/nginx/modules"
PACKAGES = "redis-server, libnginx-mod-http-lua and lua-nginx-redis"


def is_installed():
    paths = (f"{MODULES}/ngx_http_lua_module.so", "/usr/share/lua/5.1/nginx/redis.lua")
    return bool(shutil.which("redis-server")) and all(map(os.path.exists, paths))


class Redis(RedisServer):
    """A Redis server with `appendonly yes` and `appendfsync always` that rewrites its log only on request."""

    @property
    def pid(self):
        return self._process.pid

    def start(self):
        super().start()
        self._call("CONFIG SET auto-aof-rewrite-percentage 0")
        return self

    def records(self):
        return int(self._call("DBSIZE"))

    def checkpoint(self):
        """Rewrites the log and waits for the end of the rewrite."""
        before = self.completed_checkpoints()
        self._call("BGREWRITEAOF")
        wait_until(lambda: self.completed_checkpoints() > before, "Redis has rewritten its log", 120, pause_seconds=0.5)

    def completed_checkpoints(self):
        status = dict(line.split(":", 1) for line in self._call("INFO persistence").splitlines() if ":" in line)
        if status["aof_last_bgrewrite_status"] != "ok":
            raise SystemExit("Redis failed to rewrite its log")
        return int(status["aof_rewrites"]) - int(status["aof_rewrite_in_progress"])

    def _call(self, command):
        # Starting redis-cli during a measurement would take CPU time from the peer.
        with socket.create_connection(("127.0.0.1", self.port)) as connection, connection.makefile("rb") as reply:
            connection.sendall(f"{command}\r\n".encode())
            kind, value = reply.read(1), reply.readline().decode().strip()
            if kind == b"-":
                raise SystemExit(f"Redis refused {command}: {value}")
            return reply.read(int(value)).decode() if kind == b"$" else value


class NginxLua(NginxProcess):
    """Runs nginx-lua.conf in front of the port `upstream`, with the Redis server on the port `redis`."""

    def __init__(self, directory, upstream, redis, workers):
        port = free_port()
        with open(CONFIG, encoding="ascii") as file:
            config = file.read()
        values = {"MODS": MODULES, "DIR": directory, "PORT": port, "UP": upstream, "REDIS": redis, "WORKERS": workers}
        for name, value in values.items():
            config = config.replace(f"@{name}@", str(value))
        super().__init__(directory, "lua", port, config)
