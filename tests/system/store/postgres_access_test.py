"""Tests for PostgreSQL password authentication, password rotation and TLS."""

import os
import pathlib
import time
from urllib.parse import quote

import pytest

from tests.harness.cases import SystemCase
from tests.harness.certificates import CertificateAuthority
from tests.harness.load import BODY, Load, report, unique_response
from tests.harness.ports import free_port
from tests.harness.postgres import NO_FSYNC, Postgres, psql
from tests.harness.proxy import EXIT_STARTUP_FAILED, run_command
from tests.harness.waiting import wait_until

OLD_PASSWORD, NEW_PASSWORD = "f0rst-s3cret", "s3cond-s3cret"


class AuthCase(SystemCase):
    @classmethod
    def setUpClass(cls):
        cls.postgres = Postgres(NO_FSYNC).start()
        cls.addClassCleanup(cls.postgres.remove)
        cls.postgres.sql("postgres", f"CREATE ROLE app LOGIN PASSWORD '{OLD_PASSWORD}'")

    def new_store(self, host, **options):
        """Creates a database owned by the role `app` and returns its URL."""
        name = self.postgres.new_database("app").rpartition("/")[2]
        query = "&".join(f"{key}={value}" for key, value in options.items())
        return f"postgresql://app@{host}:{self.postgres.port}/{name}?{query}"

    def connection_error(self, url):
        """Asserts that a proxy cannot use the store at `url`, and returns its /readyz body and error log."""
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream, store={"url": url, "timeout": "2s"}), until="alive")
        self.assert_problem(proxy.post('"k"', BODY), "store-unavailable")
        self.assertEqual(upstream.hits(), 0)
        response = proxy.admin("/readyz")
        self.assertEqual(response.status, 503)
        self.assertIsNone(proxy.stop())  # The log is complete only after the exit.
        return response.body.decode() + proxy.stderr_text()

    def serve(self, url):
        upstream = self.upstream(unique_response())
        return upstream, self.proxy(self.config(upstream, store={"url": url}))


class Password(AuthCase):
    def setUp(self):
        super().setUp()
        self.postgres.allow("host all all 127.0.0.1/32 scram-sha-256")
        self.postgres.sql("postgres", f"ALTER ROLE app PASSWORD '{OLD_PASSWORD}'")

    def write_passfile(self, password):
        """Atomically replaces the password file, using mode 0600, and returns its path."""
        path = os.path.join(self.directory, "pgpass")
        with open(path + ".new", "w", encoding="ascii", opener=lambda file, flags: os.open(file, flags, 0o600)) as file:
            file.write(f"*:*:*:app:{password}\n")
        os.rename(path + ".new", path)
        return path

    def test_password_with_special_characters(self):
        """A URL requires percent-encoding. A password file escapes only colons and backslashes."""
        password = "p@ss/100%:?#[&]= +\\"
        self.postgres.sql("postgres", f"ALTER ROLE app PASSWORD '{password}'")
        url = self.new_store("127.0.0.1")
        path = self.write_passfile(password.replace("\\", "\\\\").replace(":", "\\:"))
        for store_url in (url.replace("//app@", f"//app:{quote(password, safe='')}@"), f"{url}passfile={path}"):
            _, proxy = self.serve(store_url)
            self.assertEqual(proxy.post('"k"', BODY).status, 201)

    @pytest.mark.full
    @pytest.mark.every_build
    @pytest.mark.timed
    def test_password_rotation_under_load(self):
        """Existing sessions keep working. New ones succeed once the password file is updated, without a reload."""
        upstream, proxy = self.serve(self.new_store("127.0.0.1", passfile=self.write_passfile(OLD_PASSWORD)))
        with Load(upstream, [proxy]) as load:
            load.wait_for(30)
            self.postgres.sql("postgres", f"ALTER ROLE app PASSWORD '{NEW_PASSWORD}'")
            load.wait_for(30)
            self.postgres.sql("postgres",
                              "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")
            load.wait_for(30, (503, "store-unavailable"))
            # The first failed probe can report the terminated session instead.
            wait_until(lambda: (response := proxy.admin("/readyz")).status == 503
                       and b"password authentication failed" in response.body, "/readyz reports the password")
            self.write_passfile(NEW_PASSWORD)
            seconds = load.wait_for_recovery(time.monotonic())
            load.wait_for(30)
        load.verify(self)
        output = proxy.stderr_text() + proxy.stdout_text()
        self.assertNotIn(OLD_PASSWORD, output)
        self.assertNotIn(NEW_PASSWORD, output)
        report(self, seconds_to_first_success=round(seconds, 3))

    @pytest.mark.ci
    def test_wrong_or_missing_password_is_reported_without_leaking_it(self):
        """A wrong or missing PostgreSQL password causes an error message that does not reveal the password."""
        name = self.new_store("127.0.0.1").partition("@")[2]
        for url in (f"postgresql://app:{NEW_PASSWORD}@{name}", f"postgresql://app@{name}"):
            output = self.connection_error(url)
            self.assertRegex(output, "password")
            self.assertNotIn(NEW_PASSWORD, output)

    def test_required_store_does_not_wait_after_a_permanent_error(self):
        url = self.new_store("127.0.0.1")
        valid = url.replace("//app@", f"//app:{OLD_PASSWORD}@")
        for wrong, error in ((url, "no password"), (url.replace("//app@", "//app:wrong@"), "authentication failed"),
                             (valid.replace("/oncegate_", "/absent_"), "does not exist"),
                             (valid + "sslmode=require", "SSL"), (valid + "sslmode=typo", "sslmode")):
            proxy = self.proxy(self.config(self.upstream(), store={"url": wrong, "required": True}), until="spawned")
            self.assertEqual(proxy.wait(), EXIT_STARTUP_FAILED)
            proxy.assert_logged(error)
            self.assertNotIn("waiting", proxy.stderr_text())

    @pytest.mark.full
    @pytest.mark.every_build
    def test_new_password_in_url_file_needs_no_reload(self):
        """The proxy applies a new password from `url_file`, but refuses a URL that names a different database."""
        path = os.path.join(self.directory, "store-url")
        url = self.new_store("127.0.0.1").replace("//app@", f"//app:{OLD_PASSWORD}@")
        with open(path, "w", encoding="ascii") as file:
            file.write(url + "\n")
        upstream = self.upstream()
        config = self.config(upstream, store={"url": None, "url_file": path})
        proxy = self.proxy(config)
        self.assertEqual(proxy.post('"k"', BODY).status, 201)
        self.postgres.sql("postgres", f"ALTER ROLE app PASSWORD '{NEW_PASSWORD}'")
        self.postgres.sql("postgres",
                          "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = 'app'")
        wait_until(lambda: proxy.post('"other"', BODY).summary() == (503, "store-unavailable"),
                   "the old password is rejected")
        with open(path, "w", encoding="ascii") as file:
            file.write(url.replace(OLD_PASSWORD, NEW_PASSWORD) + "\n")
        wait_until(lambda: proxy.post('"other"', BODY).status == 201, "the new password is used")
        wait_until(lambda: proxy.post('"k"', BODY).replayed, "replays work again")
        self.assertEqual(upstream.hits(), 2)
        # A reload cannot switch databases. It fails, and the proxy keeps using the current store.
        with open(path, "w", encoding="ascii") as file:
            file.write(url.rpartition("/")[0] + "/another\n")
        proxy.assert_logged("other than the password")
        proxy.reload(expect="failure")
        self.assertTrue(proxy.post('"k"', BODY).replayed)
        self.assertNotIn(OLD_PASSWORD, proxy.stderr_text())
        self.assertNotIn(NEW_PASSWORD, proxy.stderr_text())

    @pytest.mark.full
    @pytest.mark.every_build
    def test_invalid_certificate_does_not_block_a_new_password_in_url_file(self):
        url_file = pathlib.Path(self.directory, "store-url")
        url = self.new_store("127.0.0.1").replace("//app@", f"//app:{OLD_PASSWORD}@")
        url_file.write_text(url, encoding="ascii")
        certificate, key = CertificateAuthority(self.directory).issue("server", "IP:127.0.0.1")
        listener = {"bind": f"127.0.0.1:{free_port()}", "tls": {"certificate": certificate, "private_key": key}}
        proxy = self.proxy(self.config(self.upstream(), server={"listeners": [listener]},
                                       store={"url": None, "url_file": str(url_file)}))
        pathlib.Path(certificate).write_text("not a certificate", encoding="ascii")
        self.postgres.sql("postgres", f"ALTER ROLE app PASSWORD '{NEW_PASSWORD}'")
        self.postgres.sql("postgres",
                          "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = 'app'")
        self.assert_problem(proxy.post('"k"', BODY), "store-unavailable")
        url_file.write_text(url.replace(OLD_PASSWORD, NEW_PASSWORD), encoding="ascii")
        wait_until(lambda: proxy.post('"other"', BODY).status == 201, "the new password is used")
        self.assertGreater(proxy.reloads("failure"), 0)
        self.assertEqual(proxy.reloads("success"), 0)


@pytest.mark.full
@pytest.mark.every_build
class Tls(AuthCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.postgres.sql("postgres", "ALTER ROLE app PASSWORD NULL")

    def setUp(self):
        super().setUp()
        self.authority = CertificateAuthority(self.directory)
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

    def verify_full_url(self, host, authority=None):
        return self.new_store(host, sslmode="verify-full", sslrootcert=(authority or self.authority).certificate)

    def test_verify_full_connects_and_reconnects(self):
        """With `sslmode=verify-full`, the proxy connects over TLS and reconnects after losing its sessions."""
        upstream, proxy = self.serve(self.verify_full_url("localhost"))
        self.assertEqual(proxy.post('"k"', BODY).status, 201)
        encrypted = ("SELECT bool_and(ssl), count(*) > 0 FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) "
                     "WHERE usename = 'app' AND backend_type = 'client backend'")
        self.assertEqual(self.postgres.sql("postgres", encrypted), "t|t")
        self.postgres.sql("postgres", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")
        wait_until(lambda: proxy.post('"k"', BODY).replayed, "the proxy reconnects over TLS")
        self.assertEqual(upstream.hits(), 1)

    def test_host_name_mismatch_is_rejected(self):
        """The certificate is for localhost, but the URL uses 127.0.0.1."""
        self.assertRegex(self.connection_error(self.verify_full_url("127.0.0.1")), 'does not match host name')

    def test_untrusted_ca_is_rejected(self):
        """With `sslmode=verify-full`, the proxy rejects a PostgreSQL certificate signed by an untrusted CA."""
        url = self.verify_full_url("localhost", CertificateAuthority(self.directory, "other"))
        self.assertIn("certificate verify failed", self.connection_error(url))

    def test_verify_full_does_not_fall_back_to_plaintext(self):
        """With `sslmode=verify-full`, the connection fails if PostgreSQL has TLS disabled."""
        self.set_ssl("off")
        self.postgres.allow("host all app all trust")
        self.assertIn("does not support SSL", self.connection_error(self.verify_full_url("localhost")))

    def test_sslmode_disable_fails_if_server_requires_tls(self):
        """With `sslmode=disable`, the proxy reports a connection error if PostgreSQL requires TLS."""
        self.assertIn("no encryption", self.connection_error(self.new_store("127.0.0.1", sslmode="disable")))

    def test_default_is_to_prefer_tls(self):
        """By default, libpq uses TLS if the server supports it, but does not verify the certificate."""
        _, proxy = self.serve(self.new_store("127.0.0.1"))
        self.assertEqual(proxy.post('"k"', BODY).status, 201)

    def test_required_store_reports_tls_error_and_exits_with_2(self):
        """With `store.required`, the proxy reports a certificate host name mismatch and exits with status 2."""
        path = os.path.join(self.directory, "required.yaml")
        with open(path, "w", encoding="ascii") as file:
            file.write("server: { listeners: [{ bind: 127.0.0.1:0 }] }\nadmin: { bind: 127.0.0.1:0 }\n"
                       "upstreams: { app: { servers: [http://127.0.0.1:9] } }\n"
                       "routes: [{ name: all, match: { path: /** }, upstream: app }]\n"
                       f"store: {{ required: true, url: '{self.verify_full_url('127.0.0.1')}' }}\n")
        result = run_command("serve", "-c", path)
        self.assertEqual(result.returncode, 2, result.stderr)
        self.assertIn("does not match host name", result.stderr)


class Check(AuthCase):
    def setUp(self):
        super().setUp()
        self.postgres.allow("host all all 127.0.0.1/32 scram-sha-256")
        self.url = self.new_store("127.0.0.1").replace("//app@", f"//app:{OLD_PASSWORD}@")

    def check(self, url):
        result = self.run_with_config("check", self.config(self.upstream(), store={"url": url}))
        self.assertNotIn("s3cret", result.stdout + result.stderr)
        return result

    def test_wrong_setting_is_a_failure(self):
        for url, reason in ((self.url.replace(OLD_PASSWORD, NEW_PASSWORD), "password authentication failed"),
                            (self.url.replace("/oncegate_", "/absent_"), "does not exist"),
                            (self.url.replace("//app", "//absent"), "authentication failed"),
                            (self.url + "pgbouncer=true", "pgbouncer"), (self.url + "sslmode=typo", "sslmode"),
                            (self.url + "channel_binding=require", "channel binding"),
                            (self.url + "service=absent", "absent")):
            with self.subTest(reason):
                result = self.check(url)
                self.assertEqual((result.returncode, result.stdout), (1, ""))
                self.assertIn(reason, result.stderr)

    def test_missing_password_is_a_notice(self):
        result = self.check(self.url.replace(f":{OLD_PASSWORD}", ""))
        self.assertEqual(result.returncode, 0, result)
        self.assertRegex(result.stdout, "notice: .*no password")


@pytest.mark.full
@pytest.mark.every_build
class Privileges(AuthCase):
    """The role `app` does not own the database, so it cannot create a schema."""

    def setUp(self):
        super().setUp()
        self.owner_url = self.postgres.new_database()
        self.url = self.owner_url.replace("//postgres@", "//app@")

    def command(self, name, *arguments, url=None):
        config = self.config(self.upstream(), store={"url": url or self.url, "schema": "order"})  # A reserved word.
        return self.run_with_config(name, config, *arguments)

    def test_printed_sql_works_in_a_schema_that_the_role_owns(self):
        psql(self.owner_url, 'CREATE SCHEMA "order" AUTHORIZATION app')
        psql(self.url, self.command("migrate", "--print").stdout)
        proxy = self.proxy(self.config(self.upstream(), store={"url": self.url, "schema": "order", "migrate": "never"}))
        self.assert_replay_of(proxy.post("k"), proxy.post("k"))

    def test_migration_names_the_missing_privilege(self):
        for setup, privilege in (("SELECT", "CREATE on database"), ('CREATE SCHEMA "order"', "USAGE and CREATE on"),
                                 ('GRANT USAGE ON SCHEMA "order" TO app', "CREATE on schema")):
            psql(self.owner_url, setup)
            self.assertIn(privilege, self.command("migrate").stderr)
            with self.assertRaisesRegex(AssertionError, f"42501: .*role app needs .*{privilege}"):
                psql(self.url, self.command("migrate", "--print").stdout)

    def test_check_prints_the_grant_for_missing_privileges(self):
        self.command("migrate", url=self.owner_url)
        psql(self.owner_url, 'GRANT USAGE ON SCHEMA "order" TO app')
        for setup, missing in (('GRANT SELECT ON ALL TABLES IN SCHEMA "order" TO app', "DELETE, INSERT, UPDATE"),
                               ('REVOKE DELETE ON "order".records FROM app', "DELETE")):
            psql(self.owner_url, setup)
            result = self.command("check")
            self.assertEqual(result.returncode, 0, result)
            self.assertRegex(result.stderr, f"warning: .*run: GRANT {missing} ON")
            psql(self.owner_url, result.stderr.partition("run: ")[2].splitlines()[0])
            self.assertNotIn("privileges", self.command("check").stderr)
        proxy = self.proxy(self.config(self.upstream(), store={"url": self.url, "schema": "order"}))
        self.assert_replay_of(proxy.post("k"), proxy.post("k"))

    def test_check_fails_if_the_role_cannot_read_the_schema(self):
        self.command("migrate", url=self.owner_url)
        result = self.command("check")
        self.assertEqual(result.returncode, 1, result)
        self.assertIn("USAGE on the schema", result.stderr)
