"""Base class for tests with an HTTP/2 upstream."""

import json

from .cases import SystemCase
from .client import keyed
from .http import request_bytes
from .programs import NodeServer


class Http2Case(SystemCase):
    def node_server(self, script="http2_server.mjs", **options):
        server = NodeServer(script, json.dumps(options))
        self.addCleanup(server.stop)
        return server

    def proxy_for(self, upstream, server=None, **app):
        """Starts a proxy with one thread, and therefore one pool. `app` overrides the settings of the upstream."""
        self.use_new_store()
        return self.proxy(self.config(upstream, server={"threads": 1, **(server or {})},
                                      upstreams={"app": {"protocol": "http2", **app}}))

    def send(self, proxy, key):
        """Sends a keyed request over HTTP/1.1 and returns the connection without waiting for the response."""
        connection = proxy.connect()
        self.addCleanup(connection.close)
        connection.send(request_bytes("POST", "/pay", keyed(key), b'{"amount":100}'))
        return connection
