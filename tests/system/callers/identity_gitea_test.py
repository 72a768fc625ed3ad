"""Tests the identity lookup with Gitea behind two instances on PostgreSQL. Each operation creates an issue."""

import base64
import collections
import concurrent.futures
import json
import os
import pathlib
import pwd
import shutil
import subprocess
import tempfile
import uuid

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes
from tests.harness.ports import free_port, is_listening
from tests.harness.processes import spawn
from tests.harness.tokens import bearer
from tests.harness.waiting import wait_until
from tests.system.callers.new_token_test import MISMATCH, key_forms

USERS = ("alice", "bob", "carol")
PASSWORD = "correct-horse-1"
ISSUES = "/api/v1/repos/alice/shop/issues"
LOOKUPS = "oncegate_identity_lookups_total"
START_SECONDS = 180
WORKFLOW = b"on: push\njobs: { test: { runs-on: test, steps: [{ run: 'true' }] } }\n"
SETTINGS = """WORK_PATH = {home}
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = 60000
[security]
INSTALL_LOCK = true
[indexer]
ISSUE_INDEXER_TYPE = db
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Warn
"""


def basic(user):
    return [("Authorization", "Basic " + base64.b64encode(f"{user}:{PASSWORD}".encode()).decode())]


class Gitea:
    """A Gitea server with USERS and the public repository alice/shop."""

    def __init__(self, add_cleanup):
        self.port, self._home = free_port(), pathlib.Path(tempfile.mkdtemp(prefix="oncegate-gitea-"))
        add_cleanup(shutil.rmtree, self._home, ignore_errors=True)
        self._settings = self._home / "app.ini"
        self._settings.write_text(SETTINGS.format(home=self._home, port=self.port), encoding="utf-8")
        self._account = pwd.getpwnam("nobody") if os.geteuid() == 0 else None  # Gitea refuses to run as root.
        if self._account:
            for path in (self._home, self._settings):
                os.chown(path, self._account.pw_uid, self._account.pw_gid)
        self._run("migrate")
        for user in USERS:
            self._run("admin", "user", "create", "--username", user, "--password", PASSWORD,
                      "--email", f"{user}@example.com", "--must-change-password=false")
        self.start()
        add_cleanup(self.stop)
        self.call("POST", "/api/v1/user/repos", "alice", {"name": "shop"})

    def _spawn(self, *arguments):
        identity = {"user": self._account.pw_uid, "group": self._account.pw_gid} if self._account else {}
        return spawn(["gitea", "--config", str(self._settings), *arguments], cwd=self._home, stdin=subprocess.DEVNULL,
                     env={"PATH": os.environ["PATH"], "HOME": str(self._home)}, **identity)

    def _run(self, *arguments):
        assert self._spawn(*arguments).wait(START_SECONDS) == 0, arguments

    def start(self):
        self._process = self._spawn("web")
        wait_until(lambda: is_listening(self.port), "Gitea listens", START_SECONDS)

    def stop(self):
        self._process.kill()
        self._process.wait()

    def call(self, method, target, user, document=None):
        """Sends a request directly to Gitea with the password of `user`, and returns the JSON response."""
        with Connection(self.port) as connection:
            response = connection.request(method, target, [*basic(user), ("Content-Type", "application/json")],
                                          document and json.dumps(document).encode())
        assert response.status < 300, response
        return response.json() if response.body else None

    def new_token(self, user, scopes=("write:issue", "read:user")):
        """Returns the ID of a new token, and its header."""
        token = self.call("POST", f"/api/v1/users/{user}/tokens", user, {"name": uuid.uuid4().hex, "scopes": scopes})
        return token["id"], bearer(token["sha1"])

    def revoke(self, user, token_id):
        self.call("DELETE", f"/api/v1/users/{user}/tokens/{token_id}", user)

    def job_token(self, user, repository):
        """Creates a private repository with a workflow, takes its job as a runner, and returns the job's header."""
        path = f"/api/v1/repos/{user}/{repository}"
        self.call("POST", "/api/v1/user/repos", user, {"name": repository, "private": True, "auto_init": True})
        registration = self.call("POST", f"{path}/actions/runners/registration-token", user)["token"]

        def as_runner(procedure, fields, **message):
            with Connection(self.port) as connection:
                response = connection.request("POST", f"/api/actions/runner.v1.RunnerService/{procedure}",
                                              [*fields, ("Content-Type", "application/json")],
                                              json.dumps(message).encode())
            assert response.status == 200, response
            return response.json()

        runner = as_runner("Register", [], name="test", token=registration, labels=["test"])["runner"]
        self.call("POST", f"{path}/contents/.gitea/workflows/test.yaml", user,
                  {"content": base64.b64encode(WORKFLOW).decode()})
        fields = [("X-Runner-Uuid", runner["uuid"]), ("X-Runner-Token", runner["token"])]
        task = wait_until(lambda: as_runner("FetchTask", fields).get("task"), "the job starts", START_SECONDS, 0.2)
        return bearer(task["context"]["token"])

    def issues(self):
        """Returns the title and the author of each issue."""
        found, page = [], 1
        while issues := self.call("GET", f"{ISSUES}?limit=50&page={page}", "alice"):
            found += [(issue["title"], issue["user"]["login"]) for issue in issues]
            page += 1
        return found


@pytest.mark.full
@pytest.mark.needs("gitea", "git")
class IdentityLookup(OnPostgres, SystemCase):
    def setUp(self):
        super().setUp()
        self.gitea = Gitea(self.addCleanup)

    def start_instances(self, **policy):
        config = self.config(self.gitea)
        config["routes"] = [{"name": "api", "match": {"path": "/**"}, "upstream": "app",
                             "idempotency": {"preset": "lenient", **policy}}]
        return [self.proxy(config) for _ in range(2)]

    def run_client(self, user, proxies):
        """Loses a response for every form of key, and retries with a new token. Returns (title, result) pairs."""
        _, stranger = self.gitea.new_token(USERS[USERS.index(user) - 1])
        (token_id, token), results = self.gitea.new_token(user), []
        for number, (key, body, path) in enumerate([*key_forms(), *key_forms()]):
            first, second = proxies[number % 2], proxies[1 - number % 2]
            title = f"{user} {number}"
            # A key that is the same for all users would make their requests collide.
            key = key if key.encode() in body or key in path else self.own_key(key, user, number)
            body = json.dumps({"title": title, "body": body.decode()}).encode()
            target = f"{ISSUES}?from={path}"
            with first.connect() as connection:
                connection.send(request_bytes("POST", target, keyed(key, token), body))
                self.assertEqual(connection.receive_head().status, 201)
            self.gitea.revoke(user, token_id)
            token_id, token = self.gitea.new_token(user)

            def send(fields, second=second, key=key, body=body, target=target):
                response = second.post(key, body, target, fields)
                return None if response.status == 503 or response.problem() == "in-flight" else response

            retry = wait_until(lambda send=send, token=token: send(token), "a final response")
            if retry.replayed:
                self.assertEqual((retry.json()["title"], retry.json()["user"]["login"]), (title, user))
            else:
                self.assert_problem(retry, MISMATCH)
            self.assert_problem(wait_until(lambda send=send: send(stranger), "a final response"), MISMATCH)
            results.append((title, "replayed" if retry.replayed else "refused"))
        return results

    @staticmethod
    def own_key(key, user, number):
        """Returns a key of the same form as `key` that no other operation has."""
        if key == str(uuid.uuid5(uuid.NAMESPACE_URL, "order-17")):
            return str(uuid.uuid5(uuid.NAMESPACE_URL, f"{user}-{number}"))
        return f"{key[:-3]}{user[0]}{number:02}" if key.startswith(("order-", "V1")) else key

    def other_requests(self, proxies, name):
        """Returns the results for a narrow token, anonymous requests and a restart of Gitea."""
        first, second = proxies
        narrow, other_narrow = (self.gitea.new_token("bob", ["write:issue"])[1] for _ in range(2))
        tokens = [self.gitea.new_token("bob")[1] for _ in range(2)]
        keys = collections.defaultdict(lambda: str(uuid.uuid4()))

        def create(proxy, title, fields):
            response = proxy.post(keys[title], json.dumps({"title": f"{name} {title}"}).encode(), ISSUES, fields)
            return *response.summary(), response.replayed

        results = [create(first, "narrow", narrow), create(second, "narrow", narrow),
                   create(second, "narrow", other_narrow), create(first, "anonymous", []),
                   create(first, "invalid", bearer("0" * 40)), first.request("GET", "/api/v1/version").status,
                   first.request("POST", "/user/login", [("Content-Type", "application/x-www-form-urlencoded")],
                                 f"user_name=bob&password={PASSWORD}".encode()).status,
                   create(first, "before", tokens[0])]
        self.gitea.stop()
        results += [create(second, "before", tokens[0]), create(second, "during", tokens[1])]
        self.gitea.start()
        return [*results, create(second, "during", tokens[1]), create(first, "during", tokens[1])]

    def test_job_receives_no_response_of_another_repository(self):
        own, other = self.gitea.job_token("alice", "private"), self.gitea.job_token("bob", "other")
        target, body = "/api/v1/repos/alice/private/issues", b'{"title":"secret"}'
        with Connection(self.gitea.port) as connection:
            self.assertEqual([connection.request("GET", "/api/v1/user", job).json()["id"] for job in (own, other)],
                             [-2, -2])
            self.assertIn(connection.request("GET", target, other).status, (403, 404))
        first, second = self.start_instances(credentials={"identity": {"get": "/api/v1/user", "id": "json:/id"}})
        for key in ("issue-17", str(uuid.uuid4())):
            created = first.post(key, body, target, own)
            self.assertEqual(created.status, 201)
            self.assert_problem(second.post(key, body, target, other), MISMATCH)
            self.assert_replay_of(created, second.post(key, body, target, own))
        self.assertEqual(len(self.gitea.call("GET", target, "alice")), 2)
        first.assert_logged("machine tokens")

    def test_lost_responses_and_new_tokens(self):
        proxies = self.start_instances(credentials={"identity": {"get": "/api/v1/user", "id": "json:/id"}})
        with concurrent.futures.ThreadPoolExecutor(len(USERS)) as clients:
            results = [result for each in clients.map(self.run_client, USERS, [proxies] * len(USERS)) for result in each]
        self.assertCountEqual(self.gitea.issues(), [(title, title.split()[0]) for title, _ in results])
        counts = collections.Counter(result for _, result in results)
        lookups = {result: sum(proxy.metric(LOOKUPS, result=result) for proxy in proxies)
                   for result in ("identified", "unauthorized", "unavailable", "unusable")}
        print(f"{len(results)} operations, retries {dict(counts)}, lookups {lookups}")
        # Each operation has its own first token, so one timeout on a busy machine explains at most one refusal.
        self.assertLessEqual(counts["refused"], lookups["unavailable"])
        self.assertGreater(counts["replayed"], 0)

        with_lookup = self.other_requests(proxies, "with")
        print(f"other requests {with_lookup}")
        self.assertEqual(with_lookup[:3], [(201, None, False), (201, None, True), (409, MISMATCH, False)])
        self.use_new_store()
        self.assertEqual(with_lookup, self.other_requests(self.start_instances(), "without"))
        issues = self.gitea.issues()
        self.assertEqual((len(issues), len(set(issues))), (len(results) + 6,) * 2)
