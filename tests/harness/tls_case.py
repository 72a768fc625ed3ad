"""Base class for tests that need certificates."""

import ssl

from .cases import SystemCase
from .certificates import CertificateAuthority
from .http import response_bytes
from .ports import free_port
from .programs import run

SERVER_NAMES = "DNS:localhost,IP:127.0.0.1"


class TlsCase(SystemCase):
    def setUp(self):
        super().setUp()
        self.authority = CertificateAuthority(self.directory)
        self.certificate, self.key = self.authority.issue("server", SERVER_NAMES)

    def listener(self, **overrides):
        """Returns (port, configuration) for a new TLS listener."""
        port = free_port()
        tls = {"certificate": self.certificate, "private_key": self.key, **overrides}
        return port, {"bind": f"127.0.0.1:{port}", "tls": tls}

    def tls_pair(self, upstream=None, policy=None, **overrides):
        upstream = upstream or self.upstream(lambda request: response_bytes(200, request.body or b"nothing"))
        port, listener = self.listener(**overrides)
        proxy = self.proxy(self.config(upstream, policy, server={"listeners": [listener]}))
        return upstream, proxy, port

    def curl(self, port, *options, path="/plain", stdin=None):
        """Runs curl with HTTP/1.1, unless `options` select another version."""
        return run("curl", "-sS", "--http1.1", "--cacert", self.authority.certificate, *options,
                   f"https://127.0.0.1:{port}{path}", stdin=stdin)

    def context(self, identity=None):
        context = ssl.create_default_context(cafile=self.authority.certificate)
        if identity:
            context.load_cert_chain(*identity)
        return context
