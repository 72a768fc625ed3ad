"""Tests for the policy page, and for the list of policies in the admin API."""

import html.parser
import re

from tests.harness.cases import PROBLEM_STATUS, SystemCase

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
    POLICY = {"ttl": "90m", "key": {"syntax": "bare", "max_length": 64, "pattern": "[a-f0-9-]+"},
              "scope": ["route", "header:Authorization"], "in_flight": {"action": "wait", "wait": "5s"},
              "fingerprint": {"mismatch_status": 409}, "after_ttl": "reject", "tombstone": "24h"}

    def start(self, policy=None, **sections):
        self.use_new_store()
        upstream = self.upstream()
        return upstream, self.proxy(self.config(upstream, policy or self.POLICY, **sections))

    def test_admin_api_describes_policy_and_problem_types(self):
        """The admin API lists the request body limit, the route's policy and the problem types."""
        upstream, proxy = self.start(server={"limits": {"request_body": "2MiB"}})
        response = proxy.admin_request("GET", "/v1/policies")
        self.assertEqual((response.status, response.get("Content-Type")), (200, "application/json"))
        page = response.json()
        self.assertEqual(page["limits"]["request_body"], 2 << 20)
        [route] = page["routes"]
        self.assertEqual((route["route"], route["mode"], route["path"], route["methods"]),
                         ("pay", "enforce", "/pay/**", ["POST", "PATCH"]))
        self.assertEqual(route["key"], {"from": [["header:Idempotency-Key"]], "required": True,
                                        "syntax": "bare", "min_length": 1, "max_length": 64, "pattern": "[a-f0-9-]+",
                                        "reject_personal_data": False, "ignore_uuid_case": False})
        self.assertEqual(route["scope"], ["route", "header:Authorization"])
        self.assertEqual(route["fingerprint"]["mismatch_status"], 409)
        self.assertEqual(route["in_flight"], {"action": "wait", "wait_ms": 5000, "retry_after_ms": 1000})
        self.assertEqual((route["ttl_ms"], route["after_ttl"], route["tombstone_ms"]), (5400_000, "reject", 86400_000))
        self.assertEqual(route["documentation"], PAGE)
        self.assertEqual({problem["type"] for problem in page["problems"]},
                         {f"{PAGE}#{problem['code']}" for problem in page["problems"]})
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
        self.assertNotIn(str(upstream.port), response.body.decode())

    def test_each_problem_type_has_an_anchor(self):
        _, proxy = self.start()
        self.assertLessEqual(set(PROBLEM_STATUS), set(PageParser(proxy.request("GET", PAGE).body.decode()).ids))

    def test_head_matches_get(self):
        """HEAD and GET return the same Content-Type and Content-Length, and neither reaches the upstream."""
        upstream, proxy = self.start()
        with proxy.connect() as connection:
            head, full = connection.request("HEAD", PAGE), connection.request("GET", PAGE)
        self.assertEqual((head.status, full.status, upstream.hits()), (200, 200, 0))
        self.assertEqual([head.get(name) for name in ("Content-Type", "Content-Length")],
                         [full.get(name) for name in ("Content-Type", "Content-Length")])

    def test_page_states_the_shortest_ttl_of_the_enforced_policies(self):
        upstream = self.upstream()
        events = {"preset": "webhook", "scope": ["route"], "key": {"from": "header:webhook-id"}}
        cases = (([{}], ["24 hours"]), ([{"ttl": "72h"}, {"ttl": "90m"}], ["90 minutes"]),
                 ([{"ttl": "72h"}, {"ttl": "1h", "mode": "observe"}, {"ttl": "1h", "mode": "off"}], ["3 days"]),
                 ([{}, {**events, "ttl": "1h"}], ["1 hour"]), ([{"ttl": "150s"}], ["150 seconds"]),
                 ([{"mode": "observe"}, {"mode": "off"}], []))
        for policies, expected in cases:
            self.use_new_store()
            routes = [{"name": f"r{index}", "match": {"path": f"/{index}"}, "upstream": "app", "idempotency": policy}
                      for index, policy in enumerate(policies)]
            proxy = self.proxy({**self.config(upstream), "routes": routes})
            page = proxy.request("GET", PAGE).body.decode()
            self.assertEqual(re.findall("remember a key for at least (.*) after its first use", page), expected)

    def test_page_reflects_reloaded_policy(self):
        upstream, proxy = self.start()
        proxy.reload(self.config(upstream, {**self.POLICY, "ttl": "2h"}))
        self.assertIn(b"at least 2 hours", proxy.request("GET", PAGE).body)

    def test_admin_api_omits_the_values_of_matched_headers(self):
        config = self.config(self.upstream())
        config["routes"][0]["match"]["headers"] = {"X-Origin-Verify": "s3cret", "X-Internal-Token": "s3cret"}
        response = self.proxy(config).admin_request("GET", "/v1/policies")
        self.assertNotIn(b"s3cret", response.body)
        self.assertCountEqual(response.json()["routes"][0]["headers"], ["X-Origin-Verify", "X-Internal-Token"])
