"""Tests the files that Oncegate reads, in the forms in which editors and shells save them."""

import base64
import codecs
import hmac
import os
import pathlib
import ssl

import pytest

from tests.harness.certificates import CertificateAuthority
from tests.harness.client import keyed
from tests.harness.proxy import run_command, without_root_access
from tests.harness.tls_case import TlsCase
from tests.harness.tokens import HmacSigner, RsaSigner, bearer
from tests.harness.upstream import CLOSE
from tests.harness.verify import RunsVerify
from tests.harness.waiting import wait_until

TOKEN = "an admin token"
SECRET = "a webhook secret"
UTF16_ERROR = "the file is encoded as UTF-16; save it as UTF-8"
FORMS = {
    "byte order mark": lambda data: codecs.BOM_UTF8 + data,
    "CRLF": lambda data: data.replace(b"\n", b"\r\n"),
    "trailing blank space": lambda data: data.replace(b"\n", b" \t\n") + b"\n  ",
}
OPENAPI = """openapi: 3.0.0
paths:
  /orders:
    post:
      parameters:
        - {name: Idempotency-Key, in: header, required: true}
"""
OPENAPI_JSON = """{"openapi": "3.0.0",
 "paths": {"/orders": {"post": {"parameters": [{"name": "Idempotency-Key", "in": "header", "required": true}]}}}}
"""
HOOK = """server:
  listeners:
    - bind: 127.0.0.1:{port}
admin:
  bind: 127.0.0.1:{admin_port}
store:
  url: {store}
upstreams:
  app:
    servers: [http://127.0.0.1:{upstream}]
routes:
  - name: hook
    match: {{path: /hook}}
    upstream: app
    idempotency:
      preset: webhook
      scope: [route]
      delivery: async
      accepted:
        body: '{{"received":true}}'
    signature:
      scheme: github
      secret_file: {secret}
"""


class FileCase(RunsVerify, TlsCase):
    def write(self, name, content):
        path = pathlib.Path(self.directory, name)
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return str(path)

    def signed(self, body, secret):
        return [("X-Hub-Signature-256", "sha256=" + hmac.digest(secret, body, "sha256").hex())]


@pytest.mark.full
@pytest.mark.every_build
class EveryFile(FileCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream()
        self.hmac, self.rsa = HmacSigner(self.directory), RsaSigner(self.directory)
        self.identity = self.authority.issue("client")
        _, _, self.upstream_port = self.tls_pair(self.app, client_ca=self.authority.certificate, client_auth="required")
        self.use_new_store()
        self.files = {name: self.write(name, content) for name, content in {
            "token": TOKEN + "\n", "url": self.store_url() + "\n", "secret": SECRET + "\n",
            "keys": f"k1:{base64.b64encode(bytes(32)).decode()}\n", "headers": "X-First: 1\nX-Second: 2\n",
            "openapi.yaml": OPENAPI, "openapi.json": OPENAPI_JSON,
            **{name: pathlib.Path(path).read_text(encoding="ascii").rstrip() + "\n" for name, path in {
                "jwks": self.hmac.jwks, "public key": self.rsa.public_key, "certificate": self.certificate,
                "private key": self.key, "client CA": self.authority.certificate,
                "upstream CA": self.authority.certificate, "upstream certificate": self.identity[0],
                "upstream key": self.identity[1], "provider CA": self.authority.certificate}.items()}}.items()}
        self.settings = self.use_files(self.files)

    def use_files(self, files):
        self.tls_port, listener = self.listener(certificate=files["certificate"], private_key=files["private key"],
                                                client_ca=files["client CA"], client_auth="required")
        config = self.config(self.app, server={"listeners": [listener]}, admin={"token_file": files["token"]},
                             store={"url": None, "url_file": files["url"], "encryption_key_file": files["keys"]})
        config["upstreams"]["tls"] = {"servers": [f"https://127.0.0.1:{self.upstream_port}"], "tls": {
            "ca": files["upstream CA"], "certificate": files["upstream certificate"],
            "private_key": files["upstream key"]}}
        jwt = {"keys": [files["jwks"], files["public key"], f"https://127.0.0.1:{self.upstream_port}/jwks"],
               "ca": files["provider CA"]}
        config["routes"][:0] = [
            {"name": "tls", "match": {"path": "/tls/**"}, "upstream": "tls", "rewrite": {"prefix": "/tls", "to": "/"}},
            {"name": "jwt", "match": {"path": "/jwt"}, "upstream": "app", "jwt": jwt,
             "idempotency": {"scope": ["jwt:sub"]}},
            {"name": "hook", "match": {"path": "/hook"}, "upstream": "app",
             "signature": {"scheme": "github", "secret_file": files["secret"]}}]
        return config

    def run_commands(self, proxy):
        """Returns the result of each command that reads a file other than through the configuration."""
        return {"token": proxy.keys("list", "--token-file", self.files["token"]),
                "headers": self.verify(proxy, "-H", "@" + self.files["headers"], "--retries", "1"),
                **{name: run_command("init", "--openapi", self.files[name], "-o", "-")
                   for name in ("openapi.yaml", "openapi.json")}}

    def assert_files_work(self, proxy):
        self.assertEqual(proxy.admin_request("GET", "/v1/records", fields=bearer(TOKEN)).status, 200)
        self.assertTrue(os.path.exists(self.store_url().removeprefix("sqlite:")))
        status = self.curl(self.tls_port, "--cert", self.identity[0], "--key", self.identity[1], "-o", os.devnull,
                           "-w", "%{http_code}", path="/tls/plain")
        self.assertEqual(status, b"201")
        self.assertEqual(proxy.request("POST", "/hook", self.signed(b"{}", SECRET.encode()), b"{}").status, 201)
        for signer in self.hmac, self.rsa:
            self.assertEqual(proxy.request("POST", "/jwt", keyed("k", bearer(signer.token(sub="a"))), b"").status, 201)
        results = self.run_commands(proxy)
        self.assertEqual({name: result.stderr for name, result in results.items() if result.returncode != 0}, {})
        self.assertIn("/orders", results["openapi.yaml"].stdout)
        self.assertIn("/orders", results["openapi.json"].stdout)
        verified = [request for request in self.app.requests if request.target == "/pay/1"][-1]
        self.assertEqual((verified.get("X-First"), verified.get("X-Second")), ("1", "2"))

    @pytest.mark.ci
    def test_every_text_file_in_every_form(self):
        proxy = self.proxy(self.settings)
        self.assert_files_work(proxy)
        proxy.stop()
        self.files["configuration"] = self.write("configuration", pathlib.Path(proxy.config_path).read_bytes() + b"\n")
        originals = {name: pathlib.Path(path).read_bytes() for name, path in self.files.items()}
        proxy._prepare_command = lambda: ["serve", "-c", self.files["configuration"]]
        for form, convert in FORMS.items():
            with self.subTest(form):
                for name, data in originals.items():
                    self.write(name, convert(data))
                self.assert_files_work(proxy.restart())
                proxy.stop()

        for name, data in originals.items():
            for mark, encoding in (codecs.BOM_UTF16_LE, "utf-16-le"), (codecs.BOM_UTF16_BE, "utf-16-be"):
                with self.subTest(name, encoding=encoding):
                    self.write(name, mark + data.decode().encode(encoding))
                    results = [run_command("check", "-c", self.files["configuration"])]
                    if name in ("token", "headers", "openapi.yaml", "openapi.json"):
                        results = results[:name == "token"] + [self.run_commands(proxy)[name]]
                    for result in results:
                        self.assertEqual((result.returncode, UTF16_ERROR in result.stderr), (1, True), result)
            self.write(name, data)


class OtherBytes(FileCase):
    def test_a_binary_secret_and_a_latin_1_comment_load(self):
        secret = b"\xff\x00\x80\xfe binary"
        config = self.config(self.upstream())
        path = self.write("secret", b"# caf\xe9\n" + secret)
        config["routes"][1]["signature"] = {"scheme": "github", "secret_file": path}
        proxy = self.proxy(config)
        self.assertEqual(proxy.request("POST", "/hook", self.signed(b"{}", secret), b"{}").status, 201)
        commented = self.write("commented", b"# caf\xe9\n" + pathlib.Path(proxy.config_path).read_bytes())
        self.assertEqual(run_command("check", "-c", commented).returncode, 0)

    def test_a_file_with_a_body_stays_unchanged(self):
        upstream, proxy = self.setup_pair()
        for key, body in ("a", codecs.BOM_UTF8 + b"text \r\n"), ("b", "text".encode("utf-16")):
            path = self.write("body", body)
            self.assert_passes(self.verify(proxy, "--data-binary", "@" + path, "--retries", "1"))
            self.assertEqual(upstream.requests[-1].body, body)
            upstream.respond_once(CLOSE)
            self.assertEqual(proxy.post(key).status, 502)
            result = proxy.keys("resolve", "--route", "pay", "--key", key, "--status", "201", "--body-file", path,
                                "--header", "Content-Type: text/plain", "--reason", "test")
            self.assertEqual((result.returncode, proxy.post(key).body), (0, body), result)


class Mistakes(FileCase):
    def hook(self, port=1, admin_port=2):
        return HOOK.format(port=port, admin_port=admin_port, store=self.store_url(), upstream=self.upstream().port,
                           secret=self.write("secret", SECRET))

    def errors(self, text, **env):
        result = run_command("check", "-c", self.write("mistake.yaml", text), env=env)
        self.assertEqual(result.returncode, 1, result)
        return result.stderr

    def test_an_admin_token_of_two_lines_is_an_error(self):
        config = self.config(self.upstream(), admin={"token_file": self.write("token", "old-token\nnew-token\n")})
        result = self.run_with_config("check", config)
        self.assertEqual(result.returncode, 1, result)
        self.assertIn("only one line", result.stderr)

    def test_a_tab_in_the_indentation_is_named(self):
        lines = self.hook().split("\n")
        for number in (2, 3, 10, 12, 13, 16):
            with self.subTest(lines[number - 1]):
                changed = lines.copy()
                changed[number - 1] = changed[number - 1].replace("  ", "\t")
                self.assertIn("is indented with a tab", self.errors("\n".join(changed)))
        result = run_command("init", "--openapi", self.write("api.yaml", OPENAPI.replace("  ", "\t")), "-o", "-")
        self.assertIn("is indented with a tab", result.stderr)

    def test_a_missing_closing_quote_is_an_error_at_its_line(self):
        text = self.hook().rstrip()
        for value in ("""'{"received":true}""", '"received'):
            for end in ("", "\n", "\r\n", "\n\n", "\n  ", "\n\t"):
                with self.subTest(value=value, end=end):
                    errors = self.errors(text.replace("""'{"received":true}'""", value) + end)
                    self.assertRegex(errors, r"mistake.yaml:20:\d+: invalid YAML: .* no closing quote")

    def test_the_last_value_of_a_file_is_unchanged(self):
        for end in ("", "\n", "\n  "):
            errors = self.errors(self.hook().rstrip() + "-missing" + end)
            self.assertIn(f"cannot read file '{self.directory}/secret-missing':", errors)

    def test_a_reload_with_a_missing_quote_keeps_the_signature(self):
        proxy = self.proxy(self.config(self.upstream()))
        text = self.hook(proxy.port, proxy.admin_port)
        proxy.stop()
        proxy._prepare_command = lambda: ["serve", "-c", self.write(os.path.basename(proxy.config_path), text)]
        proxy.restart()
        self.write(os.path.basename(proxy.config_path), text.replace("true}'", "true}"))
        proxy.reload(expect="failure")
        self.assertEqual(proxy.request("POST", "/hook", [("webhook-id", "1")], b"{}").status, 401)

    def test_nested_variable_references_are_an_error(self):
        text = self.hook().replace(self.store_url(), "${A:-${B}}")
        for env in {"A": f"sqlite:{self.directory}/a.db"}, {"B": f"sqlite:{self.directory}/b.db"}:
            self.assertRegex(self.errors(text, **env), r"mistake.yaml:7:\d+: store.url: .* cannot be nested")


class Renewal(FileCase):
    def test_a_key_is_read_again_when_it_becomes_readable(self):
        port, listener = self.listener()
        proxy = self.proxy(self.config(self.upstream(), server={"listeners": [listener]}),
                           program=without_root_access(self.directory))
        certificate, key = CertificateAuthority(self.directory, "new").issue("renewed", "IP:127.0.0.1")
        renewed = pathlib.Path(certificate).read_text(encoding="ascii")
        os.chmod(key, 0)
        with proxy.suspended():
            os.replace(key, self.key)
            os.replace(certificate, self.certificate)
        proxy.assert_logged("Permission denied")
        os.chmod(self.key, 0o600)
        wait_until(lambda: ssl.get_server_certificate(("127.0.0.1", port)) == renewed, "the new certificate is served")
