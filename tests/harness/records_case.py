"""Base class for tests that list and change records through the admin API."""

import json

from .cases import SystemCase

AUDIT_FIELDS = {"reason": "ticket 4711", "actor": "alice"}


def audit_events(proxy, count):
    """Waits until the error log has `count` audit events, and returns them. Fails if it has more."""
    log = proxy.assert_logged('"message":"audit"', count)
    lines = (json.loads(line) for line in log.splitlines() if line.startswith("{"))
    return [line["audit"] for line in lines if line["message"] == "audit"]


class RecordsCase(SystemCase):
    def records(self, proxy, **parameters):
        """Returns the matching records from all pages of the listing."""
        records, cursor = [], ""
        while cursor is not None:
            query = "&".join(f"{name}={value}" for name, value in {**parameters, "cursor": cursor}.items())
            page = proxy.admin_request("GET", "/v1/records?" + query).json()
            records += page["records"]
            cursor = page["next"]
        return records

    def single_record(self, proxy, **parameters):
        records = self.records(proxy, **parameters)
        self.assertEqual(len(records), 1, records)
        return records[0]

    def change(self, proxy, record, action, **members):
        return proxy.admin_request("POST", f"/v1/records/{record['id']}/{action}", {**AUDIT_FIELDS, **members})
