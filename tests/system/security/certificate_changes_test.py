"""Tests open connections whose certificates expire or lose their trust."""

import contextlib
import pathlib
import shutil
import ssl

import pytest

from tests.harness import frames
from tests.harness.certificates import CertificateAuthority, openssl
from tests.harness.client import Connection, keyed
from tests.harness.http import SocketReader, request_bytes, response_bytes
from tests.harness.offset_clock import OffsetClock
from tests.harness.ports import free_port
from tests.harness.tls_case import SERVER_NAMES, TlsCase
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until

DAY = 24 * 3600


class OpenConnections(TlsCase):
    def start(self, client_auth="required", environment=None):
        self.clients = CertificateAuthority(self.directory, "clients")
        self.identity = self.clients.issue("alice")
        self.trusted = pathlib.Path(self.directory, "trusted.crt")
        self.trust(self.clients)
        self.app = self.upstream()
        self.port, listener = self.listener(client_auth=client_auth, client_ca=str(self.trusted))
        self.tls = listener["tls"]
        # With one thread, every connection has the new settings as soon as one has.
        self.settings = self.config(self.app, server={"listeners": [listener], "threads": 1})
        self.oncegate = self.proxy(self.settings, environment=environment)

    def trust(self, *authorities):
        """Replaces the file at once, because the proxy reloads it as soon as it changes."""
        new = self.trusted.with_suffix(".new")
        new.write_bytes(b"".join(pathlib.Path(each.certificate).read_bytes() for each in authorities))
        new.replace(self.trusted)

    def reload(self):
        """Returns when the worker uses the new settings."""
        marker = str(self.oncegate.reloads("success"))
        self.settings["routes"][1]["headers"] = {"response": {"set": {"X-Reloads": marker}}}
        self.oncegate.reload(self.settings)
        wait_until(lambda: self.oncegate.request("GET", "/").get("X-Reloads") == marker, "the worker has reloaded")

    def http1(self, context, session=None):
        connection = Connection(self.port)
        self.addCleanup(connection.close)
        connection.sock = context.wrap_socket(connection.sock, server_hostname="localhost", session=session)
        connection.input = SocketReader(connection.sock)
        self.assertEqual(connection.request("GET", "/").status, 201)
        return connection

    def http2(self, identity):
        context = self.context(identity)
        context.set_alpn_protocols(["h2"])
        client = frames.FrameClient(self.port, tls=context)
        self.addCleanup(client.close)
        return client

    def assert_change_ends_connections(self, identity, change):
        """Idle connections close, running requests finish, and no later request is forwarded."""
        idle, busy = (self.http1(self.context(identity)) for _ in range(2))
        multiplexed = self.http2(identity)
        hits, gate = self.app.hits(), Gate()
        for _ in range(2):
            self.app.respond_once(gate, response_bytes(201))
        busy.send(request_bytes("POST", "/pay", keyed("running1"), b"{}"))
        multiplexed.send(frames.keyed_post(1, "running2"))
        self.app.wait_for(hits + 2)
        change()
        multiplexed.send(frames.keyed_post(3, "later"))  # The client has not read the GOAWAY.
        busy.send(request_bytes("POST", "/pay", keyed("later"), b'{"amount":100}'))
        multiplexed.wait(lambda: multiplexed.goaways or multiplexed.stream(3).finished)
        multiplexed.send(frames.keyed_post(5, "later"))
        self.assertTrue(multiplexed.ping())
        gate.set()
        self.assertEqual((busy.receive().status, multiplexed.finish(1).response().status), (201, 201))
        refused = busy.receive()
        self.assertIn(refused and refused.status, (None, 421))
        multiplexed.wait()
        self.assertEqual({code for _, code in multiplexed.goaways}, {frames.NO_ERROR})
        self.assertTrue(idle.closed_by_peer())
        self.assertEqual(self.app.hits("later"), 0)
        self.oncegate.assert_logged("client certificate is missing, expired or no longer trusted")

    def test_replaced_ca(self):
        def replace():
            self.trust(CertificateAuthority(self.directory, "next"))
            self.reload()

        self.start()
        self.assert_change_ends_connections(self.identity, replace)

    def test_certificate_becomes_required(self):
        def require():
            self.tls["client_auth"] = "required"
            self.reload()

        self.start("optional")
        with_certificate = self.http1(self.context(self.identity))
        self.assert_change_ends_connections(None, require)
        self.assertEqual(with_certificate.request("GET", "/").status, 201)

    @pytest.mark.ci
    def test_expired_certificate(self):
        clock = OffsetClock(self.directory, "proxy")
        self.start(environment=clock.environment)
        self.assert_change_ends_connections(self.identity, lambda: clock.set_offset(3 * DAY))

    def test_listener_starts_to_use_tls(self):
        self.start()
        port = free_port()
        self.settings["server"]["listeners"] = [listener := {"bind": f"127.0.0.1:{port}"}]
        self.use_new_store()
        self.settings["store"] = self.store_config()
        self.oncegate = self.proxy(self.settings)
        with Connection(port) as connection:
            self.assertEqual(connection.request("GET", "/").status, 201)
            listener["tls"] = self.tls
            self.reload()
            self.assertTrue(connection.closed_by_peer())

    def test_listener_stops_using_tls(self):
        """Nothing verifies a certificate any longer, so only the connection without one remains usable."""
        self.start("optional")
        anonymous, verified = (self.http1(self.context(identity)) for identity in (None, self.identity))
        for listener in self.settings["server"]["listeners"]:
            listener.pop("tls", None)
        self.reload()
        with contextlib.suppress(OSError):  # The proxy may already have closed the connection.
            verified.send(request_bytes("POST", "/pay", keyed("later"), b"{}"))
        refused = verified.receive()
        self.assertIn(refused and refused.status, (None, 421))
        self.assertEqual(self.app.hits("later"), 0)
        self.assertEqual(anonymous.request("GET", "/").status, 201)

    def issue_through_intermediate(self):
        """Returns an identity whose file also has an intermediate CA, which expires a day before the others."""
        intermediate = CertificateAuthority(self.directory, "intermediate")
        signed, extensions = f"{self.directory}/signed.crt", pathlib.Path(self.directory, "intermediate.ext")
        extensions.write_text("basicConstraints=critical,CA:TRUE\n", encoding="ascii")
        openssl("x509", "-in", intermediate.certificate, "-clrext", "-extfile", str(extensions), "-days", "1",
                "-CA", self.clients.certificate, "-CAkey", f"{self.directory}/clients.key", "-out", signed)
        shutil.copy(signed, intermediate.certificate)
        certificate, key = intermediate.issue("bob")
        with open(certificate, "ab") as file:
            file.write(pathlib.Path(intermediate.certificate).read_bytes())
        return certificate, key

    @pytest.mark.ci
    def test_added_ca_and_renewed_server_certificate_end_no_connection(self):
        """A resumed session has the intermediate CA only in its ticket. That CA's expiry does end the connection."""
        clock = OffsetClock(self.directory, "proxy")
        self.start(environment=clock.environment)
        identity, connections = self.issue_through_intermediate(), []
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            context = self.context(identity)
            context.maximum_version = version
            connections.append(self.http1(context))
            for _ in range(2):
                connections.append(self.http1(context, connections[-1].sock.session))
                self.assertTrue(connections[-1].sock.session_reused)
        multiplexed = self.http2(identity)
        renewed = dict(zip(("certificate", "private_key"), self.authority.issue("renewed", SERVER_NAMES)))
        changes = (lambda: self.trust(CertificateAuthority(self.directory, "next"), self.clients),
                   lambda: self.tls.update(renewed))
        for stream, change in zip((1, 3), changes):
            change()
            self.reload()
            for connection in connections:
                response = connection.request("GET", "/")
                self.assertEqual((response.status, response.get("Connection")), (201, None))
            multiplexed.send(frames.keyed_post(stream, f"key{stream}"))
            self.assertEqual((multiplexed.finish(stream).response().status, multiplexed.goaways), (201, []))
        clock.set_offset(DAY + 3600)
        self.assertTrue(all(connection.closed_by_peer() for connection in connections))

    def expired_sessions(self, clock, identity):
        """Yields a context and its session for each TLS version. `identity` must expire after one day. The session is
        saved shortly before that, so that the ticket itself is still valid."""
        for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
            clock.set_offset(DAY - 1800)
            context = self.context(identity)
            context.maximum_version = version
            session = self.http1(context).sock.session
            self.assertTrue(self.http1(context, session).sock.session_reused)
            clock.set_offset(DAY + 1800)
            yield context, session

    @pytest.mark.ci
    def test_expired_certificate_cannot_resume_its_session(self):
        clock = OffsetClock(self.directory, "proxy")
        self.start(environment=clock.environment)
        for context, session in self.expired_sessions(clock, self.clients.issue("bob", days=1)):
            # With TLS 1.3, the alert follows the client's handshake. A request could cause a reset that hides it.
            with Connection(self.port) as connection, self.assertRaisesRegex(ssl.SSLError, "CERTIFICATE_EXPIRED"):
                connection.sock = context.wrap_socket(connection.sock, server_hostname="localhost", session=session)
                connection.sock.recv(1)

    @pytest.mark.ci
    def test_client_can_replace_an_expired_chain_although_it_has_a_ticket(self):
        """Clients that load certificates on demand keep their tickets, and would otherwise be refused repeatedly."""
        clock = OffsetClock(self.directory, "proxy")
        self.start(environment=clock.environment)
        for context, session in self.expired_sessions(clock, self.issue_through_intermediate()):
            context.load_cert_chain(*self.identity)
            self.assertFalse(self.http1(context, session).sock.session_reused)


class SystemTrustStore(TlsCase):
    def test_reload_reads_the_trust_store_again(self):
        """A store that has not changed keeps the pooled connections."""
        upstream, _, port = self.tls_pair()
        bundle, folder = pathlib.Path(self.directory, "bundle.crt"), pathlib.Path(self.directory, "certs")
        folder.mkdir()
        other = CertificateAuthority(self.directory, "other").certificate
        shutil.copy(other, bundle)

        def remove_from_folder():
            for path in folder.iterdir():
                path.unlink()

        def add_to_folder():
            shutil.copy(self.authority.certificate, folder)
            openssl("rehash", str(folder))

        self.use_new_store()
        config = self.config(upstream, server={"threads": 1})
        config["upstreams"]["app"] = {"servers": [f"https://localhost:{port}"]}
        front = self.proxy(config, environment={"SSL_CERT_FILE": str(bundle), "SSL_CERT_DIR": str(folder)})
        for change, status in ((add_to_folder, 200), (remove_from_folder, 502),
                               (lambda: shutil.copy(self.authority.certificate, bundle), 200),
                               (lambda: shutil.copy(other, bundle), 502)):
            change()
            front.reload()
            wait_until(lambda status=status: front.request("GET", "/").status == status, f"status {status}")
            if status == 200:
                front.reload()
                self.assertEqual(front.metric("oncegate_connections", side="upstream"), 1)
