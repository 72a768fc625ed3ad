"""Tests behavior with many routes, records or events of one entity. tests/bench/scale.py measures the costs."""

import collections
import json
import pathlib
import re
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import response_bytes
from tests.harness.proxy import run_command
from tests.harness.records_case import RecordsCase, audit_events
from tests.harness.relay import Relay
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

ORDER = {"delivery": "async", "lease": "10m", "order": {"entity": "json:/id", "sequence": "json:/version"}}


class ManyRoutes(SystemCase):
    def test_one_mistake_causes_one_warning_for_each_route(self):
        """Each protected route can be reached through each of the other hosts."""
        protected = [{"name": f"pay{n}", "match": {"host": f"a{n}.example", "path": "/pay"}, "upstream": "app",
                      "idempotency": {"scope": ["route"]}} for n in range(10)]
        others = [{"name": f"rest{n}", "match": {"host": f"b{n}.example"}, "upstream": "app"} for n in range(10)]
        result = self.run_with_config("check", {**self.config(self.upstream()), "routes": protected + others})
        self.assertEqual(re.findall(r"warning: route '(\w+)'", result.stderr), [f"pay{n}" for n in range(10)])

    def test_too_many_aliases_cause_one_error_that_states_the_limit(self):
        path = pathlib.Path(self.directory, "aliases.yaml")
        methods = ", ".join(["POST"] * 1000)
        path.write_text(f"routes:\n- &first {{ upstream: app, match: {{ methods: [{methods}] }} }}\n"
                        + "".join(f"- {{ <<: *first, name: r{n} }}\n" for n in range(200)), encoding="ascii")
        result = run_command("check", "-c", path)
        self.assertEqual(result.returncode, 1)
        self.assertRegex(result.stderr, r"\A[^\n]*YAML aliases; the limit is 100000 [^\n]*\n\Z")


@on_both_stores
@pytest.mark.ci
@pytest.mark.full_on_postgres
class CrowdedEntity(SystemCase):
    def send(self, proxy, entity, versions):
        with proxy.connect() as client:
            for version in versions:
                body = json.dumps({"id": entity, "version": version}).encode()
                self.assertEqual(client.request("POST", "/pay", keyed(f"{entity}{version}"), body).status, 202)

    def test_other_entities_are_delivered_while_one_has_a_long_queue(self):
        """The queue of `a` exceeds the backlog in memory, so most events of `b` wait behind it in the store."""
        upstream, proxy = self.setup_pair(response_bytes(200), policy=ORDER, server={"threads": 1},
                                          upstreams={"app": {"timeouts": {"response": "10m"}}})
        gate = Gate()
        upstream.respond_once(Gate())
        upstream.respond_once(gate, response_bytes(200))
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda first: self.send(proxy, "a", range(first, 1200, 8)), range(8)))
        upstream.wait_for(1)
        self.send(proxy, "b", range(40))
        self.assertEqual(upstream.wait_for(2).key, "b0")
        gate.set()
        wait_until(lambda: upstream.hits("b39"), "the newest event is delivered")
        self.assertEqual([request.key for request in upstream.requests[1:]], [f"b{n}" for n in range(40)])


@pytest.mark.ci
class DistantStore(OnPostgres, RecordsCase):
    def distant(self, config, seconds):
        """Returns `config` with a store whose round trip takes `seconds`."""
        link = Relay(self.postgres.port, delay=seconds / 2)
        self.addCleanup(link.stop)
        url = self.store_url().replace(f":{self.postgres.port}/", f":{link.port}/")
        return {**config, "store": {**config["store"], "url": url}}

    def test_many_unknown_outcomes_are_summarized_and_released(self):
        count, config = 150, self.config(self.upstream(CLOSE))
        near = self.proxy(config)
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(near.post, map(str, range(count))))
        far = self.proxy(self.distant(config, 0.01))
        summary = far.admin_request("GET", "/v1/incidents").json()
        self.assertEqual((sum(incident["count"] for incident in summary["incidents"]), summary["complete"]),
                         (count, True))
        ids = [record["id"] for record in self.records(near)]
        result = near.keys_confirmed("release", "--route", "pay", "--reason", "checked")
        self.assertEqual((result.returncode, self.records(near)), (0, []), result.stderr)
        self.assertEqual(collections.Counter((line["record"], line["outcome"]) for line in audit_events(near, count)),
                         {(each, "released"): 1 for each in ids})

    def start_slow_search(self):
        """Returns a running instance, and a configuration that changes the scope of its unused route. A search of the
        other records needs more than 3 seconds, because it reads only 128 in each round trip of this length."""
        upstream = self.upstream()
        old = self.proxy(self.config(upstream))
        self.insert_records("SELECT sha256(int8send(n)) AS full_id, 'other' AS route, "
                            "'not_replayable'::record_state AS state, now_ms() - 60000 - n AS created_ms, "
                            "0 AS lease_until_ms, now_ms() + 3600000 AS expires_ms, 3600000 AS ttl_ms "
                            "FROM generate_series(1, 10000) n")
        return old, self.distant(self.config(upstream, {"scope": ["route", "host"]}), 0.06)

    @pytest.mark.full
    @pytest.mark.every_build
    def test_a_new_instance_becomes_ready_after_a_long_search(self):
        _, changed = self.start_slow_search()
        new = self.proxy(changed, until="alive")
        wait_until(lambda: new.admin("/readyz").status == 200, "the search ends", 3 * DEFAULT_TIMEOUT, 0.1)
        new.assert_logged("until the search for its keys has finished")
        self.assertEqual(new.post("key").status, 201)

    @pytest.mark.full
    def test_a_key_that_is_created_during_a_long_search_is_found(self):
        old, changed = self.start_slow_search()
        new = self.proxy(changed, until="alive")
        new.assert_logged("until the search for its keys has finished")
        with new.suspended():
            self.assertEqual(old.post("key").status, 201)
        new.assert_logged("route 'pay' has unexpired keys")
        self.assert_problem(new.post("key"), "route-changed")

    @pytest.mark.full
    def test_check_and_reload_wait_for_a_long_search(self):
        old, changed = self.start_slow_search()
        result = self.run_with_config("check", changed)
        self.assertEqual(result.returncode, 0, result)
        self.assertNotIn("notice", result.stdout)
        result = self.proxy({**changed, "routes": old._config["routes"]}).run_reload(changed)
        self.assertEqual(result.returncode, 0, result)

    def start_slow_reload(self, proxy, config):
        """Returns when `proxy` has read `config`, which the warning about its memory limit shows."""
        config = {**config, "server": {**config["server"], "limits": {"memory": "100000GiB"}}}
        proxy.request_reload(config)
        proxy.assert_logged("so the process can run out of memory")

    @pytest.mark.full
    @pytest.mark.every_build
    def test_stop_signal_does_not_wait_for_the_search_of_a_reload(self):
        old, changed = self.start_slow_search()
        old.stop()
        proxy = self.proxy({**changed, "routes": self.config(self.upstream())["routes"]})
        self.start_slow_reload(proxy, changed)
        proxy.terminate()
        self.assertEqual(proxy.wait(), 0)
        self.assertNotIn("configuration reloaded", proxy.stderr_text())

    @pytest.mark.full
    def test_reload_keeps_a_password_that_changed_during_its_search(self):
        old, changed = self.start_slow_search()
        old.stop()
        url, path = changed["store"]["url"], pathlib.Path(self.directory, "url")
        role = f"role_{uuid.uuid4().hex}"
        self.postgres.allow("host all all 127.0.0.1/32 trust")  # The search must not fail because of the change.

        def set_password(verb, password):
            self.postgres.sql("postgres", f"{verb} ROLE {role} SUPERUSER LOGIN PASSWORD '{password}'")
            path.write_text(url.replace("//postgres@", f"//{role}:{password}@"), encoding="utf-8")

        set_password("CREATE", "old")
        del changed["store"]["url"]
        changed["store"]["url_file"] = str(path)
        proxy = self.proxy({**changed, "routes": self.config(self.upstream())["routes"]})
        self.start_slow_reload(proxy, changed)
        set_password("ALTER", "renewed")
        wait_until(lambda: "configuration reloaded" in proxy.stderr_text(), "the reload ends", 3 * DEFAULT_TIMEOUT)
        self.postgres.allow(f"host all {role} 127.0.0.1/32 md5", "host all all 127.0.0.1/32 trust")
        self.postgres.sql("postgres", "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity "
                                      f"WHERE usename = '{role}'")
        wait_until(lambda: proxy.post(str(uuid.uuid4())).status == 201, "the proxy connects with the new password")
