"""Runs the hand-written alternative to Oncegate: nginx with a Lua handler that stores its records in Redis."""

import os
import shutil

from tests.bench.nginx import NginxProcess
from tests.harness.ports import free_port
from tests.peers.redis_server import RedisServer

CONFIG = os.path.join(os.path.dirname(os.path.abspath(__file__)), "nginx-lua.conf")
MODULES = "/usr/lib/nginx/modules"
PACKAGES = "redis-server, libnginx-mod-http-lua and lua-nginx-redis"


def is_installed():
    paths = (f"{MODULES}/ngx_http_lua_module.so", "/usr/share/lua/5.1/nginx/redis.lua")
    return bool(shutil.which("redis-server")) and all(map(os.path.exists, paths))


class Redis(RedisServer):
    """A Redis server with `appendonly yes` and `appendfsync always` whose CPU time can be measured."""

    @property
    def pid(self):
        return self._process.pid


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
