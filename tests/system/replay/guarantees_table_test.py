"""Checks each cell of the table "What a retry receives" in the manual."""

import re

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.paths import ROOT
from tests.harness.upstream import CLOSE, Gate

PROXY_CRASH = "A crash of Oncegate"
TIMEOUT = "A timeout of your service"
SERVICE_CRASH = "A crash of your service"
# The path of the route that each column describes.
COLUMNS = {"By default, the retry receives": "/default", "With `receipts: true`, it receives": "/receipts"}


def read_table():
    """Returns the first table of the page as {first attempt: {path: result of the retry in lower case}}."""
    page = (ROOT / "deploy/docs/concepts/guarantees.md").read_text()
    header, _, *rows = (line.strip("| ").split(" | ") for line in re.search(r"(?m)(^\|.*\n)+", page)[0].splitlines())
    assert header[1:] == list(COLUMNS), header
    return {name: dict(zip(COLUMNS.values(), map(str.lower, cells), strict=True)) for name, *cells in rows}


def respond(status, body):
    """Returns a step that responds with the Idempotency-Receipt header that the receipt protocol requires."""
    def step(request):
        has_header = request.get("Idempotency-Operation") and status < 500
        receipt = "committed" if status < 400 else "not-saved"
        return response_bytes(status, body, [("Idempotency-Receipt", receipt)] if has_header else [])

    return step


class GuaranteesTable(SystemCase):
    def table_config(self, timeout="60s", **policy):
        """Returns a configuration with one route for each column."""
        return {**self.config(self.app), "routes": [
            {"name": path[1:], "match": {"methods": ["POST"], "path": path}, "upstream": "app",
             "timeouts": {"response": timeout}, "idempotency": {**policy, "receipts": path == "/receipts"}}
            for path in COLUMNS.values()]}

    def start(self, **settings):
        self.app = self.upstream(respond(201, b"new"))
        self.oncegate = self.proxy(self.table_config(**settings))

    def post(self, key, path):
        return self.oncegate.post(key + path, b"{}", path)

    def describe(self, retry, key, path, first=None):
        """Returns the table's words for the response `retry`, and checks whether the upstream received the retry."""
        is_new = retry.body == b"new" and not retry.replayed
        self.assertEqual(self.app.hits(key + path), 2 if is_new else 1, retry)
        if retry.replayed:
            self.assert_replay_of(first, retry)
            return "a replay"
        return "a new response" if is_new else f"{retry.status} `{retry.problem()}`"

    def first_attempt(self, row, key, path):
        """Sends a request that ends as `row` says, and returns its response."""
        if row in (TIMEOUT, SERVICE_CRASH):
            step, status = (Gate(), 504) if row == TIMEOUT else (CLOSE, 502)
        else:
            status = int(row[-3:])
            step = respond(status, b"first")
        self.app.respond_once(step)
        if row == TIMEOUT:  # Only this attempt has a short timeout, so that no other one expires on a slow machine.
            self.oncegate.reload(self.table_config(timeout="100ms"))
        count = self.app.hits()
        response = self.post(key, path)
        self.app.wait_for(count + 1)
        if row == TIMEOUT:
            self.oncegate.reload(self.table_config())
        self.assertEqual(response.status, status, row)
        return response

    def test_retries_after_each_result_of_the_service(self):
        table = read_table()
        del table[PROXY_CRASH]
        self.start()
        for number, (row, cells) in enumerate(table.items()):
            for path, expected in cells.items():
                key = str(number)
                first = self.first_attempt(row, key, path)
                self.assertEqual(self.describe(self.post(key, path), key, path, first), expected, (row, path))

    @pytest.mark.ci
    def test_retries_after_a_crash_of_oncegate(self):
        # The restart cannot outlast the long lease, and the test waits only for the short one.
        self.start()
        for lease in ("1h", "1s"):
            self.oncegate.reload(self.table_config(lease=lease))
            for path in COLUMNS.values():
                count = self.app.hits()
                self.app.respond_once(Gate())
                self.enterContext(self.oncegate.connect()).send(request_bytes("POST", path, keyed(lease + path), b"{}"))
                self.app.wait_for(count + 1)
        self.oncegate.reload(self.table_config())
        self.oncegate.kill()
        self.oncegate.restart()
        for path, expected in read_table()[PROXY_CRASH].items():
            before = self.describe(self.post("1h", path), "1h", path)
            after = self.describe(self.retry_while_in_flight(lambda path=path: self.post("1s", path)), "1s", path)
            self.assertEqual(f"{before}, then {after}", expected, path)
