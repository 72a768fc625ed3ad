"""Tests the report of repeated writes with Chromium, nginx, Django and Express."""

import contextlib
import fcntl
import sqlite3
import unittest

import pytest

from tests.harness.browser import Browser
from tests.harness.programs import Gunicorn, Nginx, NodeServer
from tests.harness.proxy_command import ProxyCommandCase
from tests.harness.variants import with_long_variant
from tests.harness.waiting import wait_until

pytestmark = [pytest.mark.early, pytest.mark.needs("chromium", "node"), pytest.mark.full, pytest.mark.every_build]

RETRYING_NGINX = """
upstream app { server 127.0.0.1:%(port)d max_fails=0; server 127.0.0.1:%(port)d max_fails=0; }
server {
  listen 127.0.0.1:{port};
  proxy_http_version 1.1;
  proxy_set_header Connection "";
  proxy_set_header Host $http_host;
  location / { proxy_pass http://app; }
  location /orders { proxy_pass http://app; proxy_read_timeout 1s; proxy_next_upstream timeout non_idempotent; }
}
"""


class BrowserCase(ProxyCommandCase):
    browser = None

    def setUp(self):
        super().setUp()
        if BrowserCase.browser is None:
            BrowserCase.browser = Browser()
            unittest.addModuleCleanup(BrowserCase.browser.stop)
        self.browser.reset()

    def total(self, writes):
        def read():
            total = self.oncegate.admin_request("GET", "/v1/report").json()["total"]
            return total["writes"] == writes and total
        return wait_until(read, f"{writes} writes are counted")

    def click(self):
        self.browser.evaluate("document.querySelector('button').click()")

    def console_text(self, selector, fragment=""):
        """Opens the console, waits for the element `selector`, and returns the text of the page."""
        self.browser.visit(f"http://127.0.0.1:{self.oncegate.admin_port}/console{fragment}")
        return wait_until(lambda: self.browser.evaluate(
            f"document.querySelector('{selector}') && document.body.innerText"), f"{selector} appears")


class OrdersCase(BrowserCase):
    """Runs apps/django_form.py."""

    def open_shop(self, *options):
        self.database = sqlite3.connect(f"{self.directory}/orders")
        self.addCleanup(self.database.close)
        self.database.execute("CREATE TABLE orders (customer, product)")
        django = Gunicorn("django_form:application", "--threads", "4", "--graceful-timeout", "0", "--keep-alive", "99",
                          "-e", f"ORDERS_DATABASE={self.directory}/orders", "-e", f"ORDERS_LOCK={self.directory}/lock")
        self.addCleanup(django.stop)
        self.oncegate = self.start("--to", f"http://127.0.0.1:{django.port}", *options)
        self.browser.visit(f"http://shop.test:{self.oncegate.port}/")
        self.browser.fetch("/login?user=alice")

    def customers(self):
        return [row[0] for row in self.database.execute("SELECT customer FROM orders")]

    @contextlib.contextmanager
    def slow_order(self):
        """Submits the form, and delays the response until a second request has arrived."""
        rows = len(self.customers())
        with open(f"{self.directory}/lock", "ab") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            self.click()
            wait_until(lambda: len(self.customers()) > rows, "the first request executes")
            yield
            wait_until(lambda: len(self.customers()) == rows + 2, "the second request arrives")

    def submit_twice(self):
        with self.slow_order():
            self.click()

    def submit_through_nginx(self):
        nginx = Nginx(self.directory, RETRYING_NGINX % {"port": self.oncegate.port})
        self.addCleanup(nginx.stop)
        self.browser.visit(f"http://shop.test:{nginx.port}/")
        with self.slow_order():
            pass


class Observe(OrdersCase):
    def test_double_submit_is_reported_in_the_console(self):
        self.open_shop("--observe")
        self.submit_twice()
        self.assertEqual(self.total(2)["repeats"], 1)
        text = self.console_text("#report-notes p")
        # The second click aborts the first request, which the proxy notices only if that has run for 500 ms.
        self.assertRegex(text, r"POST /orders\s+2\s+0%\s+1\s+(first still running|client disconnected): 1\n")
        for part in ("Chrome/", "1 below 1 s", "read the key from an ID in the body"):
            self.assertIn(part, text)

    @pytest.mark.needs("nginx")
    def test_nginx_retry_is_reported(self):
        self.open_shop("--observe")
        self.submit_through_nginx()
        self.total(2)
        self.assertRegex(self.oncegate.run("report").stdout, r"POST /orders +2 +0% +1 +disconnected=1\n")

    @with_long_variant()
    def test_distinct_orders_are_not_reported(self):
        self.open_shop("--observe")
        count = 1000 if self.is_long else 50
        for first in range(0, count, 50):
            self.browser.evaluate("""(async () => {
              const body = new FormData(document.forms[0]);
              for (let number = 0; number < 50; ++number) {
                body.set('product', %d + number);
                await (await fetch('/orders', { method: 'POST', body })).text();
              }
            })()""" % first)
        self.assertEqual((len(self.customers()), self.total(count)["repeats"]), (count, 0))


class IgnoredHeader(BrowserCase):
    def test_console_names_the_header(self):
        self.oncegate = self.start("--to", f"http://127.0.0.1:{self.upstream().port}")
        for _ in range(2):
            self.oncegate.request("POST", "/orders", [("IdempotencyKey", "1")], b"{}")
        self.assertRegex(self.console_text("#report-notes p", "#/report"),
                         r"POST /orders\s+2\s+0%\s+1\s.*ignored header: IdempotencyKey\n")


class UnknownSessionCookie(BrowserCase):
    """Runs node/express_tracker.mjs, whose session cookie has the same name as that of Redmine."""

    def submit_twice(self, *options):
        """Submits the form again before the first response arrives. Returns the totals of the report."""
        app = NodeServer("express_tracker.mjs")
        self.addCleanup(app.stop)
        self.oncegate = self.start("--to", f"http://127.0.0.1:{app.port}", *options)
        self.browser.visit(f"http://tracker.test:{self.oncegate.port}/")

        def issues():
            return self.oncegate.request("GET", "/state").json()["issues"]

        self.click()
        wait_until(issues, "the first request executes")
        self.click()
        wait_until(lambda: issues() == 2, "the second request executes")
        self.oncegate.request("GET", "/release")
        return self.total(2)

    def test_declared_cookie_identifies_the_caller(self):
        total = self.submit_twice()
        self.assertEqual((total["repeats"], total["no_caller"]), (1, 1))
        self.assertIn("Repeats without a qualifying credential: 1", self.oncegate.run("report").stdout)
        self.assertRegex(self.console_text("#instance-tiles .tile", "#/"), r"(?i)Repeats forwarded\s+1\s")
        total = self.submit_twice("--set", "routes[0].idempotency.credentials.include[0]=cookie:Redmine")
        self.assertEqual((total["repeats"], total["no_caller"]), (1, 0))
