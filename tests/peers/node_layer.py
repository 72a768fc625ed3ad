"""Runs a small Node.js application with an idempotency library and Redis in front of the upstream."""

import contextlib
import json
import os

from tests.peers.peer import Program
from tests.peers.redis_server import RedisServer

HERE = os.path.dirname(os.path.abspath(__file__))


class NodeLayer(Program):
    """A Node.js application under test. It builds its own responses, so the forwarding cases do not apply."""

    layer = ""      # The npm package whose version is reported.
    keyed = can_lose_store = True
    forwards = False
    debian = {"redis-server": "redis-server"}
    environment = {"NODE_PATH": "@directory@/node_modules", "NODE_ENV": "production"}

    def __init__(self, directory, upstream_port):
        super().__init__(directory, upstream_port)
        self._redis = RedisServer(directory)

    def start(self):
        self._redis.start()
        self.restart()
        return self

    def restart(self):
        self.command = ("node", os.path.join(HERE, "definitions", self.application), "@port@", "@upstream@",
                        str(self._redis.port))
        return super().start()

    @contextlib.contextmanager
    def store_outage(self):
        """Stops Redis. If the application exits as a result, it is restarted afterwards, as under a supervisor."""
        with self._redis.stopped():
            yield
        if self.has_exited():
            self.restart()

    def stop(self):
        super().stop()
        self._redis.stop()

    def version(self):
        with open(os.path.join(self.directory, "node_modules", self.layer, "package.json"), encoding="utf-8") as file:
            return json.load(file)["version"]
