"""Runs the services in deploy/examples/receipts and their databases.

Each `resources` argument is an ExitStack that stops what the constructor starts.
"""

import contextlib
import copy
import getpass
import os
import pathlib
import shlex
import shutil
import signal
import sqlite3
import subprocess
import sys
import tempfile

from tests.harness.client import HttpEndpoint
from tests.harness.ports import free_port, is_listening
from tests.harness.postgres import NO_FSYNC, Postgres, bin_directory
from tests.harness.processes import spawn
from tests.harness.programs import find_program, run
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

HERE = pathlib.Path(__file__).resolve().parent
EXAMPLES = HERE.parents[1] / "deploy/examples/receipts"
MYSQLD = os.environ.get("ONCEGATE_TEST_MYSQLD", f"{HERE.parents[1]}/build/tools/mysql-server-9/bin/mysqld")
PROBES = HERE / "probes"
PROBE_MODULES = f"{PROBES}:{HERE.parents[1]}"
RECOVERY_SECONDS = 6 * DEFAULT_TIMEOUT
TOKEN = "test-token"
AUTHORIZATION = ("Authorization", f"Bearer {TOKEN}")


def temporary_directory(resources):
    return resources.enter_context(tempfile.TemporaryDirectory(prefix="oncegate-receipts-"))


class Program(HttpEndpoint):
    """A process group that can be killed and restarted. If `port` is given, start() waits until it is open."""

    def __init__(self, resources, command, port=None, environment=None):
        self.port, self._command = port, [str(argument) for argument in command]
        self._environment = {**os.environ, **(environment or {})}
        self._log = pathlib.Path(temporary_directory(resources), "log")
        self.process = None
        resources.callback(self.kill)
        self.start()

    def start(self):
        with self._log.open("ab") as log:
            self.process = spawn(self._command, env=self._environment, stdin=subprocess.DEVNULL, stdout=log,
                                 stderr=log, start_new_session=True)
        if self.port:
            wait_until(lambda: is_listening(self.port) or not self.running(), f"{self._command} listens", 60)
            assert self.running(), self.log_text()

    def running(self):
        return self.process is not None and self.process.poll() is None

    def send_signal(self, number):
        os.killpg(self.process.pid, number)

    def freeze(self):
        """Sends SIGSTOP, and waits for its effect. A thread continues until another one has received the signal."""
        def is_frozen():
            threads = subprocess.check_output(["ps", "-eL", "-o", "pgid=,state="], text=True).splitlines()
            return all(state in "TZ" for group, state in map(str.split, threads) if int(group) == self.process.pid)

        self.send_signal(signal.SIGSTOP)
        wait_until(is_frozen, "all threads have stopped")

    def kill(self):
        if self.running():
            self.send_signal(signal.SIGKILL)
            self.process.wait()
            wait_until(lambda: not (self.port and is_listening(self.port)), "the workers exit")

    def log_text(self):
        return self._log.read_text(errors="replace")


# --- Databases. rows() runs a statement and returns lists of strings. url() accepts the port of a relay.
# wait_for_row() polls inside the server, because starting a client for each poll would delay the workload.

@contextlib.contextmanager
def open_session(client, statements):
    """Runs `statements` with a command-line client, and keeps its connection open until the block ends."""
    with subprocess.Popen(client, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as session:
        print(f"{statements}; SELECT 1;", file=session.stdin, flush=True)
        assert session.stdout.readline()
        yield


class Sqlite:
    port = None

    def __init__(self, resources):
        self._path = f"{temporary_directory(resources)}/payments.db"
        self.rows("PRAGMA journal_mode = WAL")

    def url(self, port=None):
        return f"sqlite:{self._path}"

    def rows(self, statement):
        with contextlib.closing(sqlite3.connect(self._path, timeout=30, isolation_level=None)) as connection:
            return [[str(value) for value in row] for row in connection.execute(statement)]

    def wait_for_row(self, query):
        wait_until(lambda: self.rows(query), "the query returns a row", RECOVERY_SECONDS)


class Postgresql:
    def __init__(self, resources):
        self.server = Postgres(NO_FSYNC)
        resources.callback(self.server.remove)
        self.port = self.server.start().port

    def url(self, port=None):
        return f"postgresql://postgres@127.0.0.1:{port or self.port}/postgres"

    def rows(self, statement):
        return [line.split("|") for line in self.server.sql("postgres", statement).splitlines()]

    def wait_for_row(self, query):
        self.rows(f"SET statement_timeout = '{RECOVERY_SECONDS}s';"
                  f"DO $$BEGIN WHILE NOT EXISTS ({query}) LOOP PERFORM pg_sleep(0.01); END LOOP; END$$")

    def has_lock_wait(self):
        return self.rows("SELECT 1 FROM pg_locks WHERE NOT granted")

    def transaction(self, statement):
        """Runs `statement` in a transaction that rolls back when the block ends."""
        return open_session([f"{bin_directory()}/psql", "-XAtq", self.url()], f"BEGIN; {statement}")

    def lock_payments(self):
        return self.transaction("LOCK payments")

    def count_table_waits(self):
        return len(self.rows("SELECT 1 FROM pg_locks WHERE NOT granted AND locktype = 'relation'"))

    def has_open_transaction(self):
        return self.rows("SELECT 1 FROM pg_stat_activity WHERE state = 'idle in transaction' "
                         "AND backend_xid IS NOT NULL")

    def end_connections(self):
        self.rows("SELECT pg_terminate_backend(pid) FROM pg_stat_activity "
                  "WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()")


class Mariadb:
    def __init__(self, resources):
        directory, self.port = temporary_directory(resources), free_port()
        command = self._initialize("--no-defaults", f"--datadir={directory}/data")
        self.server = Program(resources, [
            *command, f"--user={getpass.getuser()}", f"--port={self.port}",
            "--bind-address=127.0.0.1", f"--socket={directory}/socket"], self.port)
        client = ["mariadb", "--no-defaults", f"--socket={directory}/socket", "--user=root", "-BNn"]
        run(*client, "-e",
            "CREATE DATABASE shop; CREATE USER shop@'127.0.0.1'; GRANT ALL ON shop.* TO shop@'127.0.0.1'")
        self.client = [*client, "shop"]

    def _initialize(self, *options):
        """Creates the data directory, and returns the command that starts the server."""
        options += ("--innodb-log-file-size=16M",)
        run("mariadb-install-db", *options, "--auth-root-authentication-method=normal", "--skip-test-db")
        return [find_program("mariadbd"), *options]

    def url(self, port=None):
        return f"mysql://shop@127.0.0.1:{port or self.port}/shop"

    def rows(self, statement):
        return [line.split("\t") for line in run(*self.client, "-e", statement).decode().splitlines()]

    def wait_for_row(self, query):
        run(*self.client, "--delimiter=$$", "-e", "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED$$"
            f"WHILE NOT EXISTS ({query}) DO DO sleep(0.01); END WHILE")

    def has_lock_wait(self):
        return self.rows("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'")[0][1] != "0"

    def lock_payments(self):
        return open_session(self.client, "LOCK TABLES payments WRITE")

    def count_table_waits(self):
        return len(self.rows("SELECT 1 FROM information_schema.processlist WHERE state LIKE 'Waiting for table%'"))

    def has_open_transaction(self):
        # information_schema.innodb_trx is a cache that frequent polling keeps from being refreshed.
        return "undo log entries" in str(self.rows("SHOW ENGINE INNODB STATUS"))

    def end_connections(self):
        self.rows("KILL USER shop")


class Mysql(Mariadb):
    """Runs the MySQL server that `tests/run.sh --full` installs. The client is that of MariaDB."""

    def _initialize(self, *options):
        command = [MYSQLD, *options, "--innodb-redo-log-capacity=16M", "--skip-log-bin", "--performance-schema=OFF"]
        run(*command, "--initialize-insecure")
        return [*command, "--mysqlx=OFF"]

    def wait_for_row(self, query):
        run(*self.client, "--delimiter=$$", "-e", "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED$$"
            "DROP PROCEDURE IF EXISTS poll$$"
            f"CREATE PROCEDURE poll() WHILE NOT EXISTS ({query}) DO DO sleep(0.01); END WHILE$$CALL poll()")

    def has_lock_wait(self):
        return "LOCK WAIT" in str(self.rows("SHOW ENGINE INNODB STATUS")).partition("LIST OF TRANSACTIONS")[2]

    def end_connections(self):
        for session, in self.rows("SELECT id FROM information_schema.processlist WHERE user = 'shop'"):
            # The session may have ended in the meantime.
            subprocess.run([*self.client, "-e", f"KILL {session}"], capture_output=True, check=False)


# --- Services

STACKS = {
    "DjangoSqlite": ("django", Sqlite), "DjangoPostgres": ("django", Postgresql),
    "FastapiPostgres": ("fastapi", Postgresql), "FastapiSyncPostgres": ("fastapi-sync", Postgresql),
    "ExpressMariadb": ("express", Mariadb), "ExpressPostgres": ("express", Postgresql),
    "ExpressMysql": ("express", Mysql),
    "PgPostgres": ("node pg fastify", Postgresql), "PrismaPostgres": ("node prisma nest", Postgresql),
    "DrizzlePostgres": ("node drizzle fastify", Postgresql),
    "TypeormPostgres": ("node typeorm express", Postgresql), "TypeormMariadb": ("node typeorm fastify", Mariadb),
    "TypeormMysql": ("node typeorm nest", Mysql),
    "SequelizePostgres": ("node sequelize express", Postgresql), "SequelizeMariadb": ("node sequelize nest", Mariadb),
    "SequelizeMysql": ("node sequelize fastify", Mysql),
    "GoSqlite": ("go", Sqlite), "GoPostgres": ("go", Postgresql),
    "RailsPostgres": ("rails", Postgresql),
    "SpringMariadb": ("spring", Mariadb), "SpringMysql": ("spring", Mysql), "SpringPostgres": ("spring", Postgresql),
}


def build_go(directory, probe):
    """Builds the Go example with Debian's drivers, and returns the program's path."""
    for source in [*EXAMPLES.glob("go/*.go"), *([PROBES / "probe.go"] if probe else [])]:
        shutil.copy(source, directory)
    subprocess.run(["go", "build", "-tags", "libsqlite3", "-o", "payments"], cwd=directory, check=True, env={
        **os.environ, "GO111MODULE": "off", "GOPATH": "/usr/share/gocode",
        "GOCACHE": os.path.join(tempfile.gettempdir(), "oncegate-go-cache")})
    return f"{directory}/payments"


def build_spring(directory, probe):
    """Compiles the Spring example for Debian's Spring 4.3 and Jetty 9, and returns the command that runs it."""
    spring = "aop", "beans", "context", "core", "expression", "jdbc", "orm", "transaction", "web", "web.servlet"
    jars = [*(f"spring3-{name}" for name in spring),
            *(f"jetty9-{name}" for name in ("http", "io", "security", "server", "servlet", "util")),
            "jackson-annotations", "jackson-core", "jackson-databind", "servlet-api", "aopalliance", "commons-logging",
            "slf4j-api", "slf4j-simple", "HikariCP", "mariadb-java-client", "postgresql",
            "hibernate-core", "hibernate-entitymanager", "hibernate-commons-annotations", "geronimo-jpa_2.0_spec",
            "geronimo-jta-1.2-spec", "antlr", "commons-collections3", "dom4j", "javassist"]
    class_path = ":".join([directory, *(f"/usr/share/java/{name}.jar" for name in jars)])
    sources = [source for source in (*EXAMPLES.glob("spring/src/**/*.java"), *PROBES.glob("spring/*.java"))
               if source.name != "Application.java"]
    for source in sources:
        # Spring 4.3 has the older servlet package, and its interfaces have no default methods. Jackson 2 has another
        # package, and its exceptions are checked.
        pathlib.Path(directory, source.name).write_text(
            source.read_text().replace("jakarta.servlet", "javax.servlet")
            .replace("new TransactionSynchronization()", "new TransactionSynchronizationAdapter()")
            .replace("tools.jackson", "com.fasterxml.jackson")
            .replace("return value;\n        }",
                     "return value;\n        } catch (IOException error) { throw new UncheckedIOException(error); }"))
    quick_start = "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx256m"
    subprocess.run(["javac", *(f"-J{flag}" for flag in quick_start), "-parameters", "-proc:none", "-cp", class_path,
                    "-d", ".", *(source.name for source in sources)], cwd=directory, check=True)
    return ["java", *quick_start, "-cp", class_path, f"-Dprobe={probe}", "example.JettyApplication"]


class Service(Program):
    """Runs a shell command that starts a service on the port in the variable PORT, with the database `url`."""

    def __init__(self, resources, command, url, environment=None):
        self._shell_command = command
        self._settings = {"API_TOKEN": TOKEN, "DATABASE_URL": url, "PGSSLMODE": "disable", **(environment or {})}
        self._launch(resources)

    def _launch(self, resources, **environment):
        port = free_port()
        super().__init__(resources, ["sh", "-c", self._shell_command], port,
                         {**self._settings, "PORT": str(port), **environment})

    def another_instance(self, resources, **environment):
        """Starts and returns a second instance on the same database, with additional environment variables."""
        other = copy.copy(self)
        other._launch(resources, **environment)
        return other


class Example(Service):
    """Creates an example's tables in the database `url`, and runs the example. `probe` adds the probe endpoints."""

    def __init__(self, resources, framework, url, probe=False, environment=None):
        folder, python = EXAMPLES / framework, [sys.executable, "-B"]
        module = f"{framework}_probe" if probe else "app"
        self._tool, options = [*python, folder / "app.py"], ""
        if framework == "django":
            command, options = [*python, "-m", "gunicorn", "--threads=8", module], "--bind=127.0.0.1:$PORT"
        elif framework == "fastapi":
            command, options = [*python, "-m", "uvicorn", "--no-access-log", f"{module}:app"], "--port=$PORT"
        elif framework == "fastapi-sync":
            folder, module = EXAMPLES / "fastapi", "fastapi_probe" if probe else "sync_app"
            self._tool, environment = [*python, folder / "sync_app.py"], {"PROBE_SYNC": "1", **(environment or {})}
            command, options = [*python, "-m", "uvicorn", "--no-access-log", f"{module}:app"], "--port=$PORT"
        elif framework == "express":
            self._tool = ["node", folder / "app.js"]
            command = ["node", PROBES / "node/probe.js", "knex", "example"] if probe else self._tool
        elif framework.startswith("node "):
            command = self._tool = ["node", PROBES / "node/probe.js", *framework.split()[1:]]
        elif framework == "spring":
            command = self._tool = build_spring(temporary_directory(resources), probe)
        elif framework == "rails":
            self._tool = ["ruby", folder / "app.rb"]
            rackup = PROBES / "rails_probe.ru" if probe else folder / "config.ru"
            command = ["puma", "--environment=production", "--threads=8:8", rackup]
            options = "--bind=tcp://127.0.0.1:$PORT"
        else:
            command = self._tool = [build_go(temporary_directory(resources), probe)]
        environment = {"PYTHONPATH": f"{folder}:{PROBE_MODULES}", **(environment or {})}
        self._tool_environment = {"API_TOKEN": TOKEN, "DATABASE_URL": url, "PGSSLMODE": "disable", **environment}
        self.run_command("init")
        super().__init__(resources, f"exec {shlex.join(map(str, command))} {options}", url, environment)

    def run_command(self, name, **environment):
        run(*self._tool, name, env={**self._tool_environment, **environment})
