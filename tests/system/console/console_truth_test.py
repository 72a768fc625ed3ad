"""Tests in Chromium that the console shows current and complete data, or says that it does not."""

import base64
import gzip
import hmac
import json
import pathlib
import socket
import time
import urllib.parse
import zlib

import pytest

from tests.harness.client import keyed
from tests.harness.http import response_bytes
from tests.harness.page_case import PageCase
from tests.harness.records_case import audit_events
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

pytestmark = pytest.mark.needs("chromium", "node")


class ConsoleCase(PageCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream()
        self.settings = self.config(self.app, {"record": {"labels": {"order": "json:/order"}}})
        self.gate = self.proxy(self.settings)

    def pay(self, key, order="1", target="/pay"):
        return self.gate.request("POST", target, keyed(key), json.dumps({"order": order}).encode())

    def block(self, key, **arguments):
        self.app.respond_once(CLOSE)
        self.assertEqual(self.pay(key, **arguments).status, 502)

    def record(self, key):
        record, = self.gate.admin_request("GET", f"/v1/records?search={key}").json()["records"]
        return record

    def release(self, key):
        record = self.record(key)
        change = {"state": record["state"], "reason": "another operator"}
        self.assertEqual(self.gate.admin_request("POST", f"/v1/records/{record['id']}/release", change).status, 200)

    def open(self, fragment):
        if not hasattr(self, "browser"):
            self.open_console(self.gate)
        self.browser.evaluate(f"location.hash = {json.dumps(fragment)}")

    def element(self, selector, member):
        return self.browser.evaluate(f"document.querySelector({json.dumps(selector)}).{member}")

    def click(self, selector):
        wait_until(lambda: self.text(selector), f"{selector} is visible")
        self.element(selector, "click()")

    def enter(self, selector, value):
        """Types a value into a field, and leaves the focus there."""
        self.element(selector, f"value = {json.dumps(value)}")
        self.element(selector, "dispatchEvent(new Event('input'))")
        self.element(selector, "focus()")

    def submit_change(self, action):
        self.click(f"#record [data-action={action}]")
        self.enter("#change [name=reason]", "checked")
        self.browser.press("Enter")

    def response_text(self):
        self.click("#response summary")
        wait_until(lambda: self.element("#response pre", "textContent")[:1].isdigit(), "the response is shown")
        return self.element("#response pre", "textContent")

    def dialog_text(self):
        return self.element("#change", "open") and self.element("#change", "innerText") or ""


class CurrentData(ConsoleCase):
    @pytest.mark.full
    def test_the_overview_has_the_last_poll_after_the_proxy_has_stopped(self):
        self.open("#/")
        self.assert_shows("#store-tiles", "0 blocked")
        self.open("#/records")
        for key in "abc":
            self.block(key)
        wait_until(lambda: self.text("#badge") == "3", "the keys are counted", 2 * DEFAULT_TIMEOUT)
        self.gate.stop()
        self.assert_shows("#state", "Disconnected")
        self.open("#/")
        self.assert_shows("#store-tiles", "3 blocked")
        self.assert_shows("#age", "This page is not current. It shows the state at")

    def test_the_page_of_a_record_follows_its_release_and_its_retry(self):
        self.block("k")
        page = f"#/records/{self.record('k')['id']}"
        self.open(page)
        self.submit_change("release")
        self.assert_shows("#notice", "released")
        self.browser.evaluate("history.back()")
        self.assert_shows("#error", "No record exists")
        self.assertEqual(self.pay("k").status, 201)
        self.assert_shows("#record-state", "completed 201")
        wait_until(lambda: not self.text("#error"), "the error is gone")

        self.release("k")
        self.assert_shows("#error", "No record exists")
        self.assertEqual(self.text("#record-state"), "")

    @pytest.mark.full
    def test_a_late_error_does_not_appear_on_another_page(self):
        self.pay("k")
        record_id = self.record("k")["id"]
        self.pay("other")
        self.release("k")
        self.open(f"#/records/{record_id}")
        self.assert_shows("#error", "No record exists")
        self.browser.evaluate("""{
            const send = fetch;
            const resumed = new Promise((resolve) => { window.resume = resolve; });
            window.polls = window.held = 0;
            window.fetch = async (url, options) => {
                if (url.includes('/v1/records/')) await (window.held += 1, resumed);
                window.polls += url.includes('/v1/overview');
                return send(url, options);
            };
        }; 0""")
        wait_until(lambda: self.browser.evaluate("held"), "the page reads the record again")
        self.open("#/records")
        self.assert_shows("#result-count", "1 record.")
        polls = self.browser.evaluate("""{
            const error = document.querySelector('#error');
            window.shown = '';
            new MutationObserver(() => { window.shown += error.textContent; }).observe(error, { childList: true });
            resume();
        }; polls""")
        wait_until(lambda: self.browser.evaluate("polls") > polls + 1, "the response has arrived")
        self.assertEqual(self.browser.evaluate("shown"), "")

    @pytest.mark.full
    def test_an_empty_search_finds_a_later_record(self):
        self.open("#/records?q=order-7")
        self.assert_shows("#results", "No matching record")
        self.pay("k", "order-7")
        self.assert_shows("#results", "completed 201")

    @pytest.mark.full
    def test_a_page_that_stops_refreshing_says_so(self):
        for number in range(51):
            self.pay(f"k{number}")
        self.open("#/records")
        self.assert_shows("#result-count", "50 records so far")
        self.click("#more")
        self.assert_shows("#result-count", "51 records.")
        self.release("k50")
        self.assert_shows("#age", "This page is not current")
        self.click("#age button")
        self.assert_shows("#result-count", "50 records")
        self.assert_shows("#age", "Updated at")

        self.open("#/requests")
        self.assert_shows("#request-list", "POST /pay")
        self.element("#pause", "click()")
        self.assert_shows("#age", "This page is not current")

    @pytest.mark.full
    def test_the_policies_follow_a_reload(self):
        self.open("#/policies")
        self.assert_shows("#policy-list", "pay")
        routes = self.settings["routes"]
        routes.insert(0, {**routes[0], "name": "refund", "match": {"path": "/refund"}})
        self.gate.reload(self.settings)
        self.browser.evaluate("{ const now = Date.now; Date.now = () => now() + 31000; }")
        self.assert_shows("#policy-list", "refund")

    @pytest.mark.full
    def test_the_banner_names_only_the_upstream_that_is_failing(self):
        service = self.upstream()
        service.stop()
        self.settings["upstreams"]["svc"] = {"servers": [f"http://127.0.0.1:{service.port}"]}
        self.settings["routes"][1]["upstream"] = "svc"
        self.gate.reload(self.settings)
        self.open("#/")
        self.block("a")
        self.assertEqual(self.pay("b").status, 201)
        wait_until(lambda: self.gate.request("GET", "/") and "svc" in self.text("#outage"), "the outage is shown")
        self.assertRegex(self.text("#outage"), r"^The upstream svc is failing\.")


class SignIn(ConsoleCase):
    def sign_in(self, token):
        wait_until(lambda: self.text("#login"), "the form is shown")
        self.enter("#login input", token)
        self.browser.press("Enter")

    def test_the_console_offers_only_what_the_role_allows(self):
        self.app.respond_once(response_bytes(201, b"paid", [("Set-Cookie", "session=customer")]))
        self.pay("paid")
        self.block("k")
        paid, blocked = (f"#/records/{self.record(key)['id']}" for key in ("paid", "k"))
        tokens = {}
        for name, role in ("prometheus", "metrics"), ("support", "read"), ("alice", "write"):
            pathlib.Path(self.directory, name).write_text(f"token of {name}", encoding="ascii")
            tokens[name] = {"role": role, "file": f"{self.directory}/{name}"}
        self.assertEqual(self.gate.run_reload({**self.settings, "admin": {"tokens": tokens}}).returncode, 0)
        self.open("#/records")
        self.sign_in("token of prometheus")
        self.assert_shows("#login .error", "needs the role 'read'")

        self.sign_in("token of support")
        self.assert_shows("#operator", "support (read)")
        for fragment, selector, text in (("#/records", "#result-count", "2 records."),
                                         (blocked, "#record-state", "unknown"), (paid, "#record-state", "201")):
            self.open(fragment)
            self.assert_shows(selector, text)
            self.assertEqual(self.text("[data-action], #response, #error"), "")

        del tokens["support"]
        self.assertEqual(self.gate.run_reload({**self.settings, "admin": {"tokens": tokens}}).returncode, 0)
        self.sign_in("token of alice")
        self.assert_shows("#operator", "alice (write)")
        self.assert_shows("#record [data-action]", "Release")
        self.assertIn("session=customer", self.response_text())
        self.open(blocked)
        self.assert_shows("#record-state", "unknown")
        self.submit_change("release")
        self.assertEqual([(event["action"], event["token"]) for event in audit_events(self.gate, 2)],
                         [("read", "alice"), ("release", "alice")])


@pytest.mark.full
class Changes(ConsoleCase):
    def test_a_stalled_change_cannot_be_dismissed_before_its_result(self):
        self.block("k")
        self.open(f"#/records/{self.record('k')['id']}")
        self.assert_shows("#record-state", "outcome unknown")
        self.browser.evaluate("window.timeout = new AbortController(); AbortSignal.timeout = () => timeout.signal; 0")
        with self.gate.suspended():
            self.submit_change("release")
            self.element("#change [data-close]", "click()")
            for _ in range(3):
                self.browser.press("Escape")
            wait_until(lambda: "Applying the change" in self.dialog_text(), "the dialog is open and working")
            self.browser.evaluate("timeout.abort()")
            wait_until(lambda: "may have been applied" in self.dialog_text(), "the dialog has the warning")
        self.element("#change [data-close]", "click()")
        self.assertEqual(self.dialog_text(), "")

    def test_the_dead_letter_of_a_signed_route_counts_its_deliveries_and_is_redelivered(self):
        def signature(timestamp):
            return "v1," + base64.b64encode(hmac.digest(secret, f"evt.{timestamp}.{{}}".encode(), "sha256")).decode()

        secret, path = b"s" * 24, pathlib.Path(self.directory, "secret")
        path.write_bytes(b"whsec_" + base64.b64encode(secret))
        self.settings["routes"].insert(0, {
            "name": "hook", "match": {"path": "/hook"}, "upstream": "app",
            "signature": {"scheme": "standard-webhooks", "secret_file": str(path)},
            "idempotency": {"preset": "webhook", "scope": ["route"], "delivery": "async",
                            "completer": {"attempts": 3, "backoff": "1ms..1ms"}}})
        self.gate.reload(self.settings)
        self.app.respond_with(response_bytes(500))
        sent_at = int(time.time()) - 200
        fields = [("webhook-id", "evt"), ("webhook-timestamp", str(sent_at)), ("webhook-signature", signature(sent_at))]
        self.assertEqual(self.gate.request("POST", "/hook", fields, b"{}").status, 202)
        self.open(f"#/records/{self.record('evt')['id']}")
        self.assert_shows("#record-state", "undelivered")
        self.assertEqual(self.app.hits(), 3)
        self.assertIn("Delivery attempts 3", self.text("#details"))

        self.app.respond_with(response_bytes(200))
        self.submit_change("redeliver")
        self.assert_shows("#record-state", "completed")
        delivery, = self.app.requests[3:]
        self.assertGreater(int(delivery.get("webhook-timestamp")), sent_at)
        self.assertEqual(delivery.get("webhook-signature"), signature(delivery.get("webhook-timestamp")))


@pytest.mark.full
class Values(ConsoleCase):
    def test_a_compressed_response_is_shown_as_text_within_the_limit(self):
        text = '{"name":"Zoë"}'
        for number, (coding, body, expected) in enumerate((
                ("gzip", gzip.compress(text.encode()), text), ("deflate", zlib.compress(text.encode()), text),
                ("Deflate", zlib.compress(text.encode())[2:-4], text),
                ("gzip", gzip.compress(b"x" * 50_000_000), "\n" + "x" * 65536 + "\n(only the first 65536"),
                ("gzip", b"damaged", "(7 bytes that this browser cannot decompress as gzip; download them instead)"))):
            with self.subTest(coding=coding, size=len(body)):
                self.app.respond_once(response_bytes(201, body, [("Content-Encoding", coding)]))
                self.pay(f"k{number}", target=f"/pay/{number}")
                self.open(f"#/records/{self.record(f'k{number}')['id']}")
                self.assert_shows("#record h1", f"/pay/{number}")
                self.assertIn(expected, self.response_text())

    def test_a_truncated_value_is_marked_and_found_but_not_released(self):
        order, segment = "é" * 100, "x" * 300
        self.block("long", order=order, target=f"/pay/{segment}")
        self.pay("short", "é" * 60)
        for text in (order, f"order={order}", f"/pay/{segment}", segment):
            with self.subTest(text):
                self.open("#/records")
                self.assert_shows("#result-count", "2 records.")
                self.enter("#search input", text)
                self.browser.press("Enter")
                self.assert_shows("#result-count", "1 record.")
                self.assertEqual(self.text("#results :is(td.request, td.labels)"),
                                 f"POST /pay/{segment[:251]}… order={order[:64]}…")
        self.assertIn(f"{segment[:251]}…  order={order[:64]}…", self.gate.keys("list", order).stdout)
        self.open("#/records?q=" + urllib.parse.quote(order))
        self.assert_shows("#result-count", "1 record.")
        self.click("#records [data-action=release]")
        wait_until(lambda: "Selected 0 records" in self.element("#bulk", "innerText"), "the preview is empty")
        self.open("#/records?q=short")
        self.assert_shows("#results", "completed")
        self.assertNotIn("…", self.text("#results"))

    def test_a_body_that_cannot_be_decoded_is_offered_as_a_download(self):
        body = b"\x28\xb5\x2f\xfdraw bytes"
        self.open("#/")
        self.browser.evaluate("""{
            const create = URL.createObjectURL;
            URL.createObjectURL = (blob) => create(window.saved = blob);
            window.DecompressionStream = class { constructor() { throw new TypeError('unsupported'); } };
        }; 0""")
        for coding, extension in ("br", ".br"), ("zstd", ".zst"):
            self.app.respond_once(response_bytes(201, body, [("Content-Encoding", coding)]))
            self.pay(coding, target=f"/pay/{coding}")
            record = self.record(coding)
            self.open(f"#/records/{record['id']}")
            self.assert_shows("#record h1", f"/pay/{coding}")
            text = self.response_text()
            self.assertIn(f"cannot decompress as {coding}", text)
            self.assertNotIn("raw bytes", text)
            self.assertEqual(self.text("#response a"), "Download the body")
            self.assertEqual(self.element("#response a", "download"), record["key_hash"] + extension)
            self.assertEqual(bytes(self.browser.evaluate("saved.bytes().then((bytes) => [...bytes])")), body)

    def test_a_match_of_only_the_beginning_is_explained(self):
        warning, other_order = "only the beginning", "x" * 128 + "never sent"
        self.block("long", order="x" * 128 + "sent")
        self.assertIn(warning, self.gate.keys("list", other_order).stderr)
        self.assertNotIn(warning, self.gate.keys("list", "long").stderr)
        self.open("#/records?q=long")
        self.assert_shows("#result-count", "1 record.")
        self.assertNotIn(warning, self.text("#records"))
        self.open(f"#/records?q={other_order}")
        self.assert_shows("#records", warning)
        self.click("#results td.request a")
        for action in "release", "resolve":
            self.click(f"#record [data-action={action}]")
            self.assertIn(warning, self.dialog_text())
            self.element("#change", "close()")

    def test_joiners_stay_unless_they_can_only_disguise_a_value(self):
        persian, family = "می\u200cخواهم", "👨\u200d👩\u200d👧"
        self.pay("k", f"{persian} {family} \u202eabc a\u200db")
        self.open("#/records")
        self.assert_shows("#results .label", f"order={persian} {family} " + r"\u{202e}abc a\u{200d}b")


@pytest.mark.full
class Explanations(ConsoleCase):
    def add_queue(self, name, **policy):
        self.settings["routes"].insert(0, {
            "name": name, "match": {"path": f"/{name}"}, "upstream": "app",
            "idempotency": {"key": {"from": "header:Idempotency-Key"}, "scope": ["route"], "delivery": "async",
                            "completer": {"attempts": 1}, "record": {"labels": {"order": "json:/order"}}, **policy}})
        self.gate.reload(self.settings)

    def open_record(self, key, state):
        self.open(f"#/records/{self.record(key)['id']}")
        self.assert_shows("#request", f"order={key}")
        self.assert_shows("#record-state", state)

    def preview_release(self):
        self.click("#records [data-action=release]")
        wait_until(lambda: "Selected" in self.element("#bulk", "innerText"), "the preview is shown")
        text = self.element("#bulk", "innerText")
        self.element("#bulk", "close()")
        return text

    def test_a_release_by_a_truncated_label_says_that_the_value_is_incomplete(self):
        self.block("short", order="x" * 100)
        for key in "ab":
            self.block(key, order="x" * 128 + key)
        self.open("#/records")
        self.assert_shows("#result-count", "3 records.")
        self.click("#results a.label")
        self.assert_shows("#result-count", "2 records.")
        self.assertRegex(self.preview_release(), "(?s)is incomplete.*Selected 2 records")
        self.open("#/records?label=order%3D" + "x" * 100)
        self.assert_shows("#result-count", "1 record.")
        self.assertNotIn("incomplete", self.preview_release())

    def test_a_bulk_release_selects_what_a_search_lists(self):
        self.block("a", order="OLD1")
        self.block("b", order="OLD2")
        record = self.record("a")
        for text in "order=OLD1", record["key_hash"], record["id"], record["trace_id"]:
            self.open("#/records")
            self.assert_shows("#result-count", "2 records.")
            self.open("#/records?q=" + urllib.parse.quote(text))
            self.assert_shows("#result-count", "1 record.")
            self.assertRegex(self.preview_release(), "(?s)Selected 1 record.*OLD1")

    def test_a_redelivery_without_a_box_points_to_it_and_restarts_the_count(self):
        self.add_queue("held", unknown_outcome="hold")
        self.app.respond_with(CLOSE)
        self.pay("k", "k", "/held")
        self.open("#/records?state=undelivered")
        self.assert_shows("#result-count", "1 record.")
        self.click("#records [data-action=redeliver]")
        self.assert_shows("#bulk form", "Selected 1 record")
        self.enter("#bulk [name=reason]", "checked")
        self.enter("#bulk [name=count]", "1")
        self.browser.press("Enter")
        self.assert_shows("#bulk td.outcome", "with the box “Also redeliver requests that the upstream may")
        self.assertNotRegex(self.text("#bulk td.outcome"), "maybe_executed|--allow")

        self.open_record("k", "undelivered")
        self.assertNotIn("redelivery", self.text("#details"))
        self.click("#record [data-action=redeliver]")
        self.element("#change [name=maybe_executed]", "click()")
        self.enter("#change [name=reason]", "checked")
        self.browser.press("Enter")
        self.assert_shows("#details", "Delivery attempts 1 (since the last redelivery")

    def test_the_focus_stays_on_a_group_that_gains_a_key(self):
        self.block("a")
        self.open("#/")
        self.assert_shows("#attention", f"Keys by instance: {socket.gethostname()} (1)")
        self.element("#attention li a", "focus()")
        self.block("b")
        wait_until(lambda: "2 keys" in self.text("#attention li a"), "the group has grown", 2 * DEFAULT_TIMEOUT)
        self.assertRegex(self.browser.evaluate("document.activeElement.innerText"), "^2 keys")
        self.click("#attention td.request a")
        self.assert_shows("#details", f"Instance {socket.gethostname()}")

    def test_the_box_for_a_possible_duplicate_appears_only_where_it_decides(self):
        self.add_queue("hook", preset="webhook")
        self.add_queue("held", unknown_outcome="hold")
        for name, has_box in ("hook", False), ("held", True):
            self.app.respond_once(CLOSE)
            self.pay(name, name, f"/{name}")
            self.open_record(name, "undelivered")
            self.click("#record [data-action=redeliver]")
            self.assertEqual("Redeliver although" in self.dialog_text(), has_box)
            self.assertEqual("sent in any case" in self.dialog_text(), not has_box)
            self.enter("#change [name=reason]", "checked")
            self.browser.press("Enter")
            if has_box:
                wait_until(lambda: "box “Redeliver although" in self.dialog_text(), "the redelivery is refused")
                self.element("#change [name=maybe_executed]", "click()")
                self.element("#change [type=submit]", "click()")
            self.assert_shows("#record-state", "completed")
            self.assertIn("was queued", self.text("#notice"))

    def test_a_bulk_redelivery_starts_with_the_oldest_event_and_skips_a_passed_one(self):
        self.add_queue("ordered", preset="webhook", order={"entity": "json:/id", "sequence": "json:/order"})
        for version, status in enumerate((400, 200, 400, 400, 400)):
            self.app.respond_once(response_bytes(status))
            body = json.dumps({"id": 1, "order": str(version)}).encode()
            self.assertEqual(self.gate.request("POST", "/ordered", keyed(f"event{version}"), body).status, 202)
        wait_until(lambda: self.gate.metric("oncegate_deliveries_total", route="ordered", result="undelivered") == 4,
                   "four events are dead letters")
        self.open("#/records?state=undelivered")
        self.assert_shows("#result-count", "4 records.")
        for count, has_consent, result in (4, False, "3 queued for delivery, 1 skipped"), (1, True, "1 queued"):
            self.click("#records [data-action=redeliver]")
            self.assert_shows("#bulk form", "passed by a newer event")
            if has_consent:
                self.element("#bulk [name=out_of_order]", "click()")
            self.enter("#bulk [name=reason]", "repaired")
            self.enter("#bulk [name=count]", str(count))
            self.browser.press("Enter")
            self.assert_shows("#bulk form", result)
            self.assertEqual("with the box “Also redeliver events" in self.text("#bulk td.outcome"), not has_consent)
            self.element("#bulk", "close()")
            self.app.wait_for(9 if has_consent else 8)
        self.assertEqual([json.loads(event.body)["order"] for event in self.app.requests[5:]], ["2", "3", "4", "0"])

    def test_the_advice_says_who_receives_which_response(self):
        self.add_queue("queue")
        self.gate.request("POST", "/pay", keyed("paid", [("Authorization", "Bearer opaque")]), b'{"order":"paid"}')
        self.open_record("paid", "completed")
        self.assertIn("Only a retry from the same caller receives the recorded response", self.text("#advice"))
        self.pay("queued", "queued", "/queue")
        self.open_record("queued", "completed")
        self.assertIn("receives the acknowledgment, not the recorded response", self.text("#advice"))

    def test_the_notice_of_a_redelivery_disappears_when_it_fails(self):
        self.add_queue("once", preset="webhook")
        self.add_queue("later", preset="webhook", completer={"attempts": 5, "backoff": "1h..1h"})
        for name, state in ("once", "undelivered"), ("later", "in flight"):
            self.app.respond_once(response_bytes(500))
            self.pay(name, name, f"/{name}")
            self.open_record(name, state)
            self.assert_shows("#details", "500")
            failure, hits = Gate(), self.app.hits()
            self.app.respond_once(failure, response_bytes(500))
            self.submit_change("redeliver")
            self.app.wait_for(hits + 1)
            self.assert_shows("#notice", "was queued")
            failure.set()
            wait_until(lambda: not self.text("#notice"), "the notice is gone")
            self.assertIn(state, self.text("#record-state"))

    def test_the_focus_stays_on_its_record_if_rows_share_a_label(self):
        for key in "ab":
            self.block(key, target=f"/pay/{key}")
        self.open("#/records")
        self.assert_shows("#result-count", "2 records.")
        self.element("#results tbody tr:last-child a.label", "focus()")
        self.block("c", target="/pay/c")
        wait_until(lambda: self.text("#result-count") == "3 records.", "the list is reloaded", 2 * DEFAULT_TIMEOUT)
        self.assertEqual(self.browser.evaluate("document.activeElement.closest('tr').cells[0].innerText"), "POST /pay/a")
        self.assertEqual(self.browser.evaluate("document.activeElement.className"), "label")

    def test_a_body_is_decoded_with_its_charset_or_its_absence_is_explained(self):
        self.settings["routes"][0]["idempotency"]["record"]["body_limit"] = "16MiB"
        self.gate.reload(self.settings)
        latin = [("Content-Type", 'text/plain; Charset="ISO-8859-1"')]
        for key, body, fields, expected in (
                ("latin", "Zoë".encode("latin-1"), latin, "\nZoë\n"),
                ("packed", gzip.compress("Zoë".encode("latin-1")), [*latin, ("Content-Encoding", "gzip")], "\nZoë\n"),
                ("other", "Zoë".encode(), [("Content-Type", "text/plain; charset=x")], "shown as UTF-8)\nZoë\n"),
                ("large", bytes((8 << 20) + 1), [], "8388609 bytes is recorded, but the console shows no body above")):
            with self.subTest(key):
                self.app.respond_once(response_bytes(201, body, fields))
                self.pay(key, key)
                self.open_record(key, "completed")
                self.assertIn(expected, self.response_text())
        self.assertIn("limit of 8 MiB", self.gate.keys("show", self.record("large")["id"]).stdout)


@pytest.mark.full
class NarrowWindows(ConsoleCase):
    def has_focus_in(self, selector):
        return self.browser.evaluate(f"Boolean(document.activeElement.closest({json.dumps(selector)}))")

    def test_no_page_scrolls_sideways(self):
        self.block("a", order="order-2026-000017", target="/pay/customers/cus_17/payments")
        self.app.respond_once(response_bytes(500))
        self.pay("b")
        for fragment, selector in (("#/", "#attention table"), ("#/records", "#results table"),
                                   ("#/requests", "#request-list table"), ("#/report", "#endpoints table"),
                                   (f"#/records/{self.record('a')['id']}", "#timeline")):
            self.open(fragment)
            wait_until(lambda selector=selector: self.text(selector), f"{selector} is filled")
            for width in (400, 801, 820, 900, 1024, 1057, 1121):
                self.browser.resize(width)
                wait_until(lambda: self.element("html", "scrollWidth") <= self.element("html", "clientWidth"),
                           f"{fragment} fits in {width} px")
                self.assertGreater(self.element("#search input", "offsetWidth"), 150, width)

    def test_tab_follows_the_order_of_the_overview(self):
        self.block("a")
        self.open("#/")
        for width, first in (400, "#attention"), (1280, ".summary"):
            self.browser.resize(width)
            self.assert_shows("#attention", "POST /pay")
            self.element("#main", "focus()")
            self.browser.press("Tab")
            self.assertTrue(self.has_focus_in(first), width)

    def test_the_focus_stays_in_the_page_after_a_filter_and_a_bulk_release(self):
        self.block("a")
        self.block("b", order="2")
        self.open("#/records")
        self.browser.resize(400)
        self.assert_shows("#result-count", "2 records.")
        self.enter("#filter [name=label]", "order=2")
        self.browser.press("Enter")
        self.assert_shows("#result-count", "1 record.")
        self.assertTrue(self.has_focus_in("[name=label]"))

        self.element("#records [data-action=release]", "focus()")
        self.browser.press("Enter")
        wait_until(lambda: self.has_focus_in("#bulk [name=reason]"), "the preview is shown")
        self.enter("#bulk [name=reason]", "checked")
        self.enter("#bulk [name=count]", "1")
        self.browser.press("Enter")
        wait_until(lambda: self.has_focus_in("#bulk [data-close]"), "the release has finished")
        self.browser.press("Enter")
        self.assert_shows("#results", "No matching record")
        wait_until(lambda: self.has_focus_in("#results"), "the result has the focus")
