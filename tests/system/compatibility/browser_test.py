"""Tests Chromium against Django, with nginx terminating TLS in front of `oncegate proxy`."""

import json
import os
import unittest
import uuid

import pytest

from tests.harness.browser import Browser
from tests.harness.cases import SystemCase
from tests.harness.certificates import CertificateAuthority
from tests.harness.ports import free_port
from tests.harness.programs import Gunicorn, Nginx
from tests.harness.proxy_command import ProxyCommand
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.needs("chromium", "nginx", "node", modules=["corsheaders"])

# nginx sends its default Host, so Django depends on both forwarding headers. Other names serve an empty page.
NGINX = """
ssl_certificate %(certificate)s;
ssl_certificate_key %(key)s;
server {
  listen 127.0.0.1:{port};
  listen 127.0.0.1:%(tls_port)d ssl;
  default_type text/html;
  return 200 "<!doctype html>";
}
server {
  listen 127.0.0.1:%(tls_port)d ssl;
  server_name api.shop.test;
  location / {
    proxy_pass http://127.0.0.1:%(proxy_port)d;
    proxy_set_header X-Forwarded-Proto $scheme;
    proxy_set_header X-Forwarded-Host $http_host;
    proxy_set_header X-Forwarded-For $remote_addr;
  }
}
"""


class ShopCase(SystemCase):
    """Runs apps/django_shop.py at the origin `api`. It allows the origin `storefront`, but not `stranger`."""

    browser = None

    def setUp(self):
        super().setUp()
        if ShopCase.browser is None:
            ShopCase.browser = Browser()
            unittest.addModuleCleanup(ShopCase.browser.stop)
        port = free_port()
        self.api, self.storefront, self.stranger = (f"https://{name}.shop.test:{port}" for name in ("api", "www", "x"))
        self.ledger = os.path.join(self.directory, "ledger")
        self.django = Gunicorn("django_shop:application", "--threads", "4", "-e", f"SHOP_LEDGER={self.ledger}",
                               "-e", f"SHOP_CORS_ORIGIN={self.storefront}", "--graceful-timeout", "0")
        self.addCleanup(self.django.stop)
        arguments = ("--to", f"http://127.0.0.1:{self.django.port}", "--store", self.store_url())
        self._proxies.append(ProxyCommand(self.directory, arguments, {}))
        self.oncegate = self._proxies[-1].start()
        certificate, key = CertificateAuthority(self.directory).issue("shop", "DNS:*.shop.test")
        self.addCleanup(Nginx(self.directory, NGINX % {"certificate": certificate, "key": key, "tls_port": port,
                                                       "proxy_port": self.oncegate.port}).stop)
        self.browser.reset()
        self.token = ""

    def open_page(self, origin):
        """Loads a page of `origin` and fetches a CSRF token for later calls of post()."""
        self.assertEqual(self.browser.visit(origin), 200)
        self.token = json.loads(self.browser.fetch(self.api + "/csrf", credentials="include")["text"])["token"]

    def request_options(self, key, body="{}"):
        headers = {"Content-Type": "application/json", "X-CSRFToken": self.token}
        return {"method": "POST", "body": body, "credentials": "include",
                "headers": headers if key is None else {**headers, "Idempotency-Key": key}}

    def post(self, key, body="{}", path="/orders"):
        """Sends a request from the current page. Returns the result of Browser.fetch()."""
        return self.browser.fetch(self.api + path, **self.request_options(key, body))

    def executions(self):
        if not os.path.exists(self.ledger):
            return 0
        with open(self.ledger, encoding="ascii") as file:
            return len(file.readlines())

    def assert_replays(self, first, retry):
        self.assertIsNotNone(retry, "the page cannot read the response")
        self.assertEqual((retry["status"], retry["text"], retry["headers"].get("idempotent-replayed")),
                         (first["status"], first["text"], "true"))

    def assert_error(self, response, status, code):
        self.assertIsNotNone(response, "the page cannot read the response")
        self.assertEqual((response["status"], json.loads(response["text"])["code"]), (status, code))

    def order_and_retry(self):
        """Places an order and checks the responses to its retries. Returns the key and the first response."""
        key = str(uuid.uuid4())
        first = self.post(key)
        self.assertEqual(first and first["status"], 201, first)
        self.assertTrue(json.loads(first["text"])["url"].startswith(self.api + "/orders/"), first)
        self.assert_replays(first, self.post(key))
        self.assert_error(self.post(key, "[]"), 422, "key-reused")
        self.assert_error(self.post("k" * 300), 400, "key-invalid")
        self.assertEqual(self.executions(), 1)
        return key, first


class Origins(ShopCase):
    def test_same_origin(self):
        """Django has SECURE_SSL_REDIRECT, and redirects forever unless it receives the scheme from nginx."""
        self.open_page(self.api)
        self.order_and_retry()
        self.assertNotIn("trusted_proxies", self.oncegate.stderr_text())

    def test_across_origins(self):
        """django-cors-headers does not allow the key header by default."""
        self.open_page(self.storefront)
        key, first = self.order_and_retry()

        self.browser.visit(self.stranger)
        self.assertEqual((self.post(key), self.post(str(uuid.uuid4()))), (None, None))
        self.browser.visit(self.storefront)
        token, self.token = self.token, "0" * 64
        self.assertEqual(self.post(str(uuid.uuid4()))["status"], 403)
        self.token = token
        self.assertEqual(self.executions(), 1)

        stalled = str(uuid.uuid4())
        self.browser.evaluate(f"void fetch('{self.api}/orders?stall', {json.dumps(self.request_options(stalled))})"
                              ".then((response) => { window.stalledStatus = response.status; })")
        wait_until(lambda: self.executions() == 2, "Django executes the request")
        self.django.stop()
        self.assertEqual(wait_until(lambda: self.browser.evaluate("window.stalledStatus"), "the request fails"), 502)
        self.assert_error(unknown := self.post(stalled, path="/orders?stall"), 409, "outcome-unknown")
        self.assertRegex(unknown["headers"].get("retry-after", ""), r"^\d+$")
        self.assert_replays(first, self.post(key))
        self.assert_error(self.post(str(uuid.uuid4())), 502, "upstream-unreachable")


class Sessions(ShopCase):
    def test_retry_with_the_cookies_of_the_first_response(self):
        """The response changes the session cookie and adds the `messages` cookie."""
        self.open_page(self.api)
        for key, is_random in ((str(uuid.uuid4()), True), ("order-1", False)):
            self.browser.fetch(self.api + "/login?user=alice")
            first = self.post(key, path="/orders?message")
            self.assert_replays(first, self.post(key, path="/orders?message"))
            self.browser.evaluate(f"document.cookie = 'theme={is_random}'")
            if is_random:
                self.assert_replays(first, self.post(key, path="/orders?message"))
            else:
                self.assert_error(self.post(key, path="/orders?message"), 409, "credentials-mismatch")
            self.browser.fetch(self.api + "/login?user=bob")
            self.assert_error(self.post(key, path="/orders?message"), 409, "credentials-mismatch")
        self.assertEqual(self.executions(), 2)
