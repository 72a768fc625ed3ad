"""PostgreSQL lets the program in only under conditions: a password that changes, a certificate that is verified."""

import os
import time
import unittest
from urllib.parse import quote

from harness.cases import SystemCase
from harness.certificates import Authority
from harness.load import BODY, Load, report, unique_answer
from harness.postgres import UNSYNCED, Postgres
from harness.proxy import run_command
from harness.waiting import wait_until

OLD, NEW = "f0rst-s3cret", "s3cond-s3cret"


class Access(SystemCase):
    @classmethod
    def setUpClass(cls):
        cls.postgres = Postgres(UNSYNCED).start()
        cls.addClassCleanup(cls.postgres.remove)
        cls.postgres.sql("postgres", f"CREATE ROLE app LOGIN PASSWORD '{OLD}'")

    def new_store(self, host, **options):
        """The URL of a database of the role's own."""
        name = self.postgres.new_database("app").rpartition("/")[2]
        words = "&".join(f"{key}={value}" for key, value in options.items())
        return f"postgresql://app@{host}:{self.postgres.port}/{name}?{words}"

    def refusal(self, url):
        """What /readyz of a program says that cannot get in; its keyed requests are refused, and nothing is forwarded."""
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream, store={"url": url, "timeout": "2s"}), until="alive")
        self.assert_problem(proxy.post('"k"', BODY), "store-unavailable")
        self.assertEqual(upstream.hits(), 0)
        answer = proxy.admin("/readyz")
        self.assertEqual(answer.status, 503)
        return answer.body.decode() + proxy.stderr_text()

    def serve(self, url):
        upstream = self.upstream(unique_answer())
        return upstream, self.proxy(self.config(upstream, store={"url": url}))


class Password(Access):
    def setUp(self):
        super().setUp()
        self.postgres.allow("host all all 127.0.0.1/32 scram-sha-256")
        self.postgres.sql("postgres", f"ALTER ROLE app PASSWORD '{OLD}'")

    def write_passfile(self, password):
        """As an operator does it: the new file in one step, readable for its owner only."""
        path = os.path.join(self.directory, "pgpass")
        with open(path + ".new", "w", encoding="ascii", opener=lambda file, flags: os.open(file, flags, 0o600)) as file:
            file.write(f"*:*:*:app:{password}\n")
        os.rename(path + ".new", path)
        return path

    def test_signs_of_a_url_in_it(self):
        """Percent-encoded in the URL; as it is in a password file, but for colons and backslashes."""
        password = "p@ss/100%:?#[&]= +\\"
        self.postgres.sql("postgres", f"ALTER ROLE app PASSWORD '{password}'")
        url = self.new_store("127.0.0.1")
        path = self.write_passfile(password.replace("\\", "\\\\").replace(":", "\\:"))
        for way in (url.replace("//app@", f"//app:{quote(password, safe='')}@"), f"{url}passfile={path}"):
            _, proxy = self.serve(way)
            self.assertEqual(proxy.post('"k"', BODY).status, 201)

    def test_changed_under_load(self):
        """[R70] New sessions are refused until the operator has written the new one; no restart, no signal. Sessions that stand go on."""
        upstream, proxy = self.serve(self.new_store("127.0.0.1", passfile=self.write_passfile(OLD)))
        with Load(upstream, [proxy]) as load:
            load.wait_for(30)
            self.postgres.sql("postgres", f"ALTER ROLE app PASSWORD '{NEW}'")
            load.wait_for(30)
            self.postgres.sql("postgres", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")
            load.wait_for(30, (503, "store-unavailable"))
            reason = wait_until(lambda: (answer := proxy.admin("/readyz")).status == 503 and answer.body, "readyz tells")
            self.assertIn(b"password authentication failed", reason)
            self.write_passfile(NEW)
            seconds = load.first_after(time.monotonic())
            load.wait_for(30)
        self.assertLess(seconds, 5)
        load.settle(self)
        said = proxy.stderr_text() + proxy.stdout_text()
        self.assertNotIn(OLD, said)
        self.assertNotIn(NEW, said)
        report(self, seconds_to_first_success=round(seconds, 3))

    def test_wrong_from_the_start(self):
        """[R70] In the URL, in a file, or none at all: said so, and never shown."""
        name = self.new_store("127.0.0.1").partition("@")[2]
        for url in (f"postgresql://app:{NEW}@{name}", f"postgresql://app@{name}"):
            said = self.refusal(url)
            self.assertRegex(said, "password")
            self.assertNotIn(NEW, said)

    def test_url_file(self):
        """[R70] `store.url_file` keeps the password out of the configuration file; with another one in it a reload is all that is needed."""
        path = os.path.join(self.directory, "store-url")
        url = self.new_store("127.0.0.1").replace("//app@", f"//app:{OLD}@")
        with open(path, "w", encoding="ascii") as file:
            file.write(url + "\n")
        upstream = self.upstream()
        config = self.config(upstream, store={"url": None, "url_file": path})
        proxy = self.proxy(config)
        self.assertEqual(proxy.post('"k"', BODY).status, 201)
        self.postgres.sql("postgres", f"ALTER ROLE app PASSWORD '{NEW}'")
        self.postgres.sql("postgres", "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = 'app'")
        wait_until(lambda: proxy.post('"other"', BODY).summary() == (503, "store-unavailable"), "the old one is refused")
        with open(path, "w", encoding="ascii") as file:
            file.write(url.replace(OLD, NEW) + "\n")
        proxy.reload()
        wait_until(lambda: proxy.post('"other"', BODY).status == 201, "the new one is used")
        wait_until(lambda: proxy.post('"k"', BODY).replayed, "each thread has found its way back")
        self.assertEqual(upstream.hits(), 2)
        # Another database is another store: that is refused, and the one in use goes on.
        with open(path, "w", encoding="ascii") as file:
            file.write(url.rpartition("/")[0] + "/another\n")
        proxy.reload(expect="failure")
        self.assertTrue(proxy.post('"k"', BODY).replayed)
        self.assertNotIn(OLD, proxy.stderr_text())
        self.assertNotIn(NEW, proxy.stderr_text())


class Tls(Access):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.postgres.sql("postgres", "ALTER ROLE app PASSWORD NULL")

    def setUp(self):
        super().setUp()
        self.authority = Authority(self.directory)
        certificate, key = self.authority.issue("localhost", "DNS:localhost")
        for source, name in ((certificate, "server.crt"), (key, "server.key")):
            with open(source, encoding="ascii") as file:
                self.postgres.write(name, file.read())
        self.set_ssl("on")
        self.postgres.allow("hostssl all app all trust")

    def set_ssl(self, value):
        self.postgres.sql("postgres", f"ALTER SYSTEM SET ssl = {value}")
        self.postgres.sql("postgres", "SELECT pg_reload_conf()")
        wait_until(lambda: self.postgres.sql("postgres", "SHOW ssl") == value, f"ssl is {value}")

    def verified(self, host, authority=None):
        return self.new_store(host, sslmode="verify-full", sslrootcert=(authority or self.authority).certificate)

    def test_the_right_name(self):
        """[R70] verify-full: encrypted and served; so it stays when the sessions end."""
        upstream, proxy = self.serve(self.verified("localhost"))
        self.assertEqual(proxy.post('"k"', BODY).status, 201)
        encrypted = ("SELECT bool_and(ssl), count(*) > 0 FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) "
                     "WHERE usename = 'app' AND backend_type = 'client backend'")
        self.assertEqual(self.postgres.sql("postgres", encrypted), "t|t")
        self.postgres.sql("postgres", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")
        wait_until(lambda: proxy.post('"k"', BODY).replayed, "back over TLS")
        self.assertEqual(upstream.hits(), 1)

    def test_another_name(self):
        """[R70] The certificate is for localhost, the URL says 127.0.0.1."""
        self.assertRegex(self.refusal(self.verified("127.0.0.1")), 'does not match host name')

    def test_another_authority(self):
        """[R70] Somebody else signs certificates of the same name."""
        self.assertIn("certificate verify failed", self.refusal(self.verified("localhost", Authority(self.directory, "other"))))

    def test_a_server_without_tls(self):
        """[R70] Never in the clear when the URL asks for TLS."""
        self.set_ssl("off")
        self.postgres.allow("host all app all trust")
        self.assertIn("does not support SSL", self.refusal(self.verified("localhost")))

    def test_a_client_without_tls(self):
        """[R70] The server wants TLS, the URL forbids it."""
        self.assertIn("no encryption", self.refusal(self.new_store("127.0.0.1", sslmode="disable")))

    def test_default_is_to_prefer_tls(self):
        """libpq's default: TLS where the server has it, unverified."""
        _, proxy = self.serve(self.new_store("127.0.0.1"))
        self.assertEqual(proxy.post('"k"', BODY).status, 201)

    def test_a_program_that_requires_its_store_says_why_it_ends(self):
        """[R70] `store.required: true`: exit 2, with the reason."""
        path = os.path.join(self.directory, "required.yaml")
        with open(path, "w", encoding="ascii") as file:
            file.write("server: { listeners: [{ bind: 127.0.0.1:0 }] }\nadmin: { bind: 127.0.0.1:0 }\nupstreams: { app: { servers: "
                       "[http://127.0.0.1:9] } }\nroutes: [{ name: all, match: { path: /** }, upstream: app }]\n"
                       f"store: {{ required: true, url: '{self.verified('127.0.0.1')}' }}\n")
        ended = run_command("serve", "-c", path)
        self.assertEqual(ended.returncode, 2, ended.stderr)
        self.assertIn("does not match host name", ended.stderr)


if __name__ == "__main__":
    unittest.main(verbosity=2)
