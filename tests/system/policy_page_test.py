"""Tests for the HTML and JSON versions of the policy page."""

import html.parser
import os
import re
import unittest

from harness.cases import SystemCase
from harness.http import request_bytes
from harness.programs import run

PAGE = "/.well-known/idempotency"
VOID_ELEMENTS = {"meta", "br", "link"}


class PageParser(html.parser.HTMLParser):
    """Collects IDs, links and text. Raises AssertionError if tags are not properly nested."""

    def __init__(self, text):
        super().__init__()
        self.ids, self.links, self.text, self.tags, self._open = [], [], [], set(), []
        self.feed(text)
        self.close()
        if self._open:
            raise AssertionError(f"not closed: {self._open}")

    def handle_starttag(self, tag, attrs):
        self.tags.add(tag)
        attributes = dict(attrs)
        if "id" in attributes:
            self.ids.append(attributes["id"])
        if "href" in attributes:
            self.links.append(attributes["href"])
        if tag not in VOID_ELEMENTS:
            self._open.append(tag)

    def handle_endtag(self, tag):
        if self._open.pop() != tag:
            raise AssertionError(f"</{tag}> does not match the open tag")

    def handle_data(self, data):
        self.text.append(data)


class PolicyPage(SystemCase):
    POLICY = {"ttl": "90m", "key": {"syntax": "bare", "min_length": 8, "max_length": 64, "pattern": "[a-f0-9-]+"},
              "scope": ["route", "header:Authorization"], "in_flight": {"action": "wait", "wait": "5s"},
              "fingerprint": {"mismatch_status": 409}, "after_ttl": "reject", "tombstone": "24h"}

    def start(self, policy=None, **sections):
        self.use_new_store()
        upstream = self.upstream()
        return upstream, self.proxy(self.config(upstream, policy or self.POLICY, **sections))

    def test_json_describes_policy_and_problem_types(self):
        """The JSON policy page lists the request body limit, the route's policy and the problem types."""
        upstream, proxy = self.start(server={"limits": {"request_body": "2MiB"}})
        response = proxy.request("GET", PAGE, [("Accept", "application/json")])
        self.assertEqual((response.status, response.get("Content-Type")), (200, "application/json"))
        page = response.json()
        self.assertEqual(page["limits"]["request_body"], 2 << 20)
        [route] = page["routes"]
        self.assertEqual((route["route"], route["mode"], route["path"], route["methods"]),
                         ("pay", "enforce", "/pay/**", ["POST", "PATCH"]))
        self.assertEqual(route["key"], {"from": [["header:Idempotency-Key"]], "required": True,
                                        "syntax": "bare", "min_length": 8, "max_length": 64, "pattern": "[a-f0-9-]+",
                                        "reject_personal_data": False, "ignore_uuid_case": False})
        self.assertEqual(route["scope"], ["route", "header:Authorization"])
        self.assertEqual(route["fingerprint"]["mismatch_status"], 409)
        self.assertEqual(route["in_flight"], {"action": "wait", "wait_ms": 5000, "retry_after_ms": 1000})
        self.assertEqual((route["ttl_ms"], route["after_ttl"], route["tombstone_ms"]), (5400_000, "reject", 86400_000))
        self.assertEqual(route["documentation"], f"http://api.example.com{PAGE}")
        self.assertEqual({problem["type"] for problem in page["problems"]},
                         {f"http://api.example.com{PAGE}#{problem['code']}" for problem in page["problems"]})
        self.assertEqual(upstream.hits(), 0)

    def test_html_is_well_formed_and_self_contained(self):
        """All links resolve, and the page has no scripts, external resources or upstream addresses."""
        upstream, proxy = self.start()
        response = proxy.request("GET", PAGE, [("Accept", "text/html,application/xhtml+xml,*/*;q=0.8")])
        self.assertEqual(response.get("Content-Type"), "text/html; charset=utf-8")
        self.assertTrue(response.get("Content-Security-Policy").startswith("default-src 'none'"))
        page = PageParser(response.body.decode())
        self.assertEqual(len(page.ids), len(set(page.ids)))
        self.assertEqual([link for link in page.links if not link.startswith("#") or link[1:] not in page.ids], [])
        self.assertTrue(page.tags.isdisjoint({"script", "img", "iframe", "link", "form"}))
        text = "".join(page.text)
        for phrase in ("90m after it is first accepted", "8 to 64 characters", "the header Authorization",
                       "waits up to 5s", "returns 409 (#key-reused)", "(412, #key-expired)",
                       "the header Idempotency-Key"):
            self.assertIn(phrase, text)
        self.assertNotIn(str(upstream.port), response.body.decode())

    def test_problem_type_fragment_exists_on_page(self):
        """The fragment in a problem type URL matches the ID of an element on the HTML policy page."""
        _, proxy = self.start()
        rejected = proxy.request("POST", "/pay", [("Authorization", "a")], b"{}")
        fragment = rejected.json()["type"].partition("#")[2]
        self.assertIn(fragment, PageParser(proxy.request("GET", PAGE).body.decode()).ids)

    def test_head_matches_get(self):
        """HEAD and GET return the same Content-Type and Content-Length for both formats of the policy page."""
        _, proxy = self.start()
        for accept in ("text/html", "application/json"):
            with proxy.connect() as connection:
                head = connection.request("HEAD", PAGE, [("Accept", accept)])
                full = connection.request("GET", PAGE, [("Accept", accept)])
            self.assertEqual([head.get(name) for name in ("Content-Type", "Content-Length")],
                             [full.get(name) for name in ("Content-Type", "Content-Length")])

    def test_page_reflects_reloaded_policy(self):
        """The policy page shows the new TTL after a configuration reload."""
        upstream, proxy = self.start()
        proxy.reload(self.config(upstream, {**self.POLICY, "ttl": "2h"}))
        page = proxy.request("GET", PAGE, [("Accept", "application/json")]).json()
        self.assertEqual(page["routes"][0]["ttl_ms"], 7200_000)


class Example(SystemCase):
    ROUTES = {
        "quoted header": ({"path": "/pay/**"}, {"key": {"syntax": "string"}, "scope": ["route", "caller"]}),
        "all conditions": ({"host": "*.shop.example", "methods": ["PUT"], "path": "/orders/{id}/refunds",
                            "headers": {"X-Api-Version": "2"}},
                           {"scope": ["route", "header:X-Tenant", "cookie:sid"]}),
        "pattern": ({"path": "/pay"}, {"key": {"syntax": "bare", "min_length": 40, "pattern": "[0-9]+"}}),
        "short key": ({"path": "/pay"}, {"key": {"syntax": "bare", "max_length": 8}}),
        "json": ({"path": "/pay"},
                 {"key": {"syntax": "any", "from": {"all": ["json:/meta/a~1b", "json:/meta/id", "header:X-Id"]}}}),
        "query": ({"path": "/pay"}, {"key": {"syntax": "bare", "from": "query:token"}}),
        "form": ({"path": "/pay"}, {"key": {"syntax": "bare", "from": "form:token"}}),
    }

    def config_for(self, upstream, *routes):
        config = self.config(upstream)
        config["routes"] = [{"name": f"route{number}", "match": match, "upstream": "app",
                             "idempotency": {"scope": ["route"], **policy}}
                            for number, (match, policy) in enumerate(routes)]
        return config

    @staticmethod
    def page(proxy, host=None):
        with proxy.connect() as connection:
            connection.send(request_bytes("GET", PAGE, host=host or f"127.0.0.1:{proxy.port}"))
            return connection.receive("GET").body.decode()

    def command(self, proxy, host=None):
        """Returns the example, which must precede all sections of the page."""
        introduction = self.page(proxy, host).partition("<nav")[0]
        return html.unescape(re.search(r"<pre[^>]*><code>(.*?)</code>", introduction, re.S).group(1))

    def test_example_is_executed_once_and_then_replayed(self):
        upstream = self.upstream()
        for number, (name, route) in enumerate(self.ROUTES.items(), 1):
            with self.subTest(name):
                self.use_new_store()
                proxy = self.proxy(self.config_for(upstream, route))
                command = self.command(proxy).replace("X-Api-Version: VALUE", "X-Api-Version: 2")
                first, second = (run("sh", "-c", command).decode() for _ in range(2))
                self.assertRegex(first, r"\AHTTP/1.1 2", command)
                self.assertIn("Idempotent-Replayed: true", second, command)
                self.assertEqual(upstream.hits(), number)
                self.assertNotEqual(self.command(proxy), command)

    def test_route_without_a_valid_example_is_skipped(self):
        unusual = ({"path": "/a"}, {"key": {"pattern": "order_[0-9]{4}"}})
        proxy = self.proxy(self.config_for(self.upstream(), unusual, ({"path": "/b"}, {})))
        self.assertIn(f"127.0.0.1:{proxy.port}/b'", self.command(proxy))

    def test_host_header_cannot_inject_a_shell_command(self):
        proxy = self.proxy(self.config(self.upstream()))
        host = "a';touch$IFS'injected';'$(id)"
        script = f'cd {self.directory}; curl() {{ printf "%s\\n" "$@"; }}; {self.command(proxy, host)}'
        self.assertIn(f"http://{host}/pay/example", run("sh", "-c", script).decode().splitlines())
        self.assertFalse(os.path.exists(f"{self.directory}/injected"))

    def test_values_of_matched_headers_are_not_published(self):
        upstream = self.upstream()
        guarded = ({"path": "/a", "headers": {"X-Origin-Verify": "s3cret", "X-Internal-Token": "s3cret"}}, {})
        proxy = self.proxy(self.config_for(upstream, guarded))
        response = proxy.request("GET", PAGE, [("Accept", "application/json")])
        page = self.page(proxy)
        self.assertNotIn("s3cret", page + response.body.decode())
        self.assertCountEqual(response.json()["routes"][0]["headers"], ["X-Origin-Verify", "X-Internal-Token"])
        self.assertRegex(page, "/a with specific values in .*X-Origin-Verify")
        self.assertIn("-H 'X-Origin-Verify: VALUE'", self.command(proxy))
        proxy.reload(self.config_for(upstream, guarded, ({"path": "/b"}, {})))
        self.assertIn(f"127.0.0.1:{proxy.port}/b'", self.command(proxy))


if __name__ == "__main__":
    unittest.main(verbosity=2)
