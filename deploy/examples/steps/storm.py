#!/usr/bin/python3
"""Books rides while processes crash or freeze, and verifies that each booking takes effect exactly once.

The script starts PostgreSQL, the provider, two instances of the service, and Oncegate with the route in oncegate.yaml.
They listen on loopback ports and keep their files in a temporary directory. Two thirds of the clients retry each
booking until its response is final. The others send each booking once, so only the completer can finish it after a
fault. The number of rides triggers the faults. At the end, each ride must have one charge and one outbox row.
"""

import argparse
import collections
import contextlib
import glob
import http.client
import itertools
import json
import os
import pathlib
import pwd
import random
import re
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time

import psycopg
import yaml

HERE = pathlib.Path(__file__).resolve().parent
TOKEN = "storm"
KEY_SECONDS = 24 * 3600
EVENT_SECONDS = 120  # The run fails if an event takes longer.


class Server:
    """A process and its children, which can be killed, frozen and restarted. It ends when this script does."""

    def __init__(self, name, command, directory, environment=None):
        self.name, self.log, self._process = name, directory / f"{name}.log", None
        self._command, self._directory, self._environment = command, directory, environment or {}

    def start(self):
        """Starts the process unless it is running."""
        if self._process is None or self._process.poll() is not None:
            with open(self.log, "ab") as log:
                self._process = subprocess.Popen(
                    ["setpriv", "--pdeathsig=KILL", *map(str, self._command)], stdin=subprocess.DEVNULL, stdout=log,
                    stderr=log, cwd=self._directory, env={**os.environ, **self._environment}, start_new_session=True)

    def send(self, signum):
        os.killpg(self._process.pid, signum)

    def stop(self, signum=signal.SIGKILL):
        if self._process is not None and self._process.poll() is None:
            self.send(signum)
            self._process.wait()


def free_port():
    """Returns a port below the ephemeral range, which no outgoing connection can take while its server restarts."""
    while True:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", random.randrange(2000, 10000)))
            return probe.getsockname()[1]


def send_request(port, method, path, body=None, headers=None):
    """Returns the status and body of the response, or (None, None) if there is no response."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=20)) as connection:
        try:
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException):
            return None, None


class System:
    """The servers, and the faults that can be injected into them."""

    def __init__(self, directory, options):
        self.directory, self.random, self.ports = directory, random.Random(options.seed), {}
        for name in ("database", "provider", "service-1", "service-2", "proxy", "admin"):
            self.ports[name] = next(port for port in iter(free_port, None) if port not in self.ports.values())
        self.url = f"postgresql://postgres@127.0.0.1:{self.ports['database']}/postgres"
        self.environment = {
            "API_TOKEN": TOKEN, "DATABASE_URL": self.url, "IDLE_TRANSACTION_SECONDS": "2", "no_proxy": "127.0.0.1",
            "PROVIDER_DATABASE": "provider.db", "PROVIDER_URL": f"http://127.0.0.1:{self.ports['provider']}"}
        self.database = self._create_database()
        self.provider = self._gunicorn("provider", "provider", KEY_SECONDS)
        # A service that expects keys to last forever never looks up a charge.
        expected_seconds = 1e12 if options.without_lookup else KEY_SECONDS
        self.services = {name: self._gunicorn(name, "app", expected_seconds) for name in ("service-1", "service-2")}
        program = os.path.abspath(shutil.which(options.oncegate) or options.oncegate)
        self.proxy = Server("proxy", [program, "serve", "-c", self._write_configuration(options.store)], directory)
        self.servers = [self.database, self.provider, *self.services.values(), self.proxy]

    def _create_database(self):
        programs = max(glob.glob("/usr/lib/postgresql/*/bin"), key=lambda path: int(path.split("/")[-2]))
        user = []
        if os.geteuid() == 0:  # PostgreSQL does not run as root.
            owner = pwd.getpwnam("postgres")
            os.chown(self.directory, owner.pw_uid, owner.pw_gid)
            user = [f"--reuid={owner.pw_uid}", f"--regid={owner.pw_gid}", "--clear-groups"]
        subprocess.run(["setpriv", *user, f"{programs}/initdb", "-D", "data", "-U", "postgres", "-A", "trust", "-E",
                        "UTF8", "--no-sync"], check=True, cwd=self.directory, stdout=subprocess.DEVNULL)
        return Server("database", [*user, f"{programs}/postgres", "-D", "data", "-p", self.ports["database"], "-k", "",
                                   "-h", "127.0.0.1"], self.directory)

    def _gunicorn(self, name, module, key_seconds):
        command = [sys.executable, "-B", "-m", "gunicorn", "--pythonpath", HERE, "--threads", 16, "--timeout", 0,
                   "--bind", f"127.0.0.1:{self.ports[name]}", module]
        return Server(name, command, self.directory,
                      {**self.environment, "PGAPPNAME": name, "PROVIDER_KEY_SECONDS": str(key_seconds)})

    def _write_configuration(self, store):
        """Writes oncegate.yaml with the addresses of this run and with shorter delays, and returns its path."""
        config = yaml.safe_load((HERE / "oncegate.yaml").read_text())
        config["server"].update(listeners=[{"bind": f"127.0.0.1:{self.ports['proxy']}"}], threads=2)
        config["admin"] = {"bind": f"127.0.0.1:{self.ports['admin']}"}
        if store == "postgresql":
            config["store"]["url"] = self.url
        upstream, policy = config["upstreams"]["booking"], config["routes"][0]["idempotency"]
        upstream["servers"] = [f"http://127.0.0.1:{self.ports[name]}" for name in self.services]
        upstream["timeouts"]["response"] = "1s"
        upstream["ejection"] = {"failures": 0}  # A frozen instance then collects attempts, which it runs late.
        policy["lease"] = "2s"
        policy["completer"].update(after="1s", backoff="200ms..1s")
        path = self.directory / "oncegate.yaml"
        path.write_text(json.dumps(config))
        return path

    def start(self):
        self.database.start()
        self.query("SELECT 1")
        subprocess.run([sys.executable, "-B", HERE / "app.py", "init"], check=True,
                       env={**os.environ, **self.environment})
        self.wait_until_ready()

    def stop(self):
        for server in reversed(self.servers):
            server.stop(signal.SIGQUIT if server is self.database else signal.SIGKILL)  # SIGQUIT frees shared memory.

    def wait_for(self, condition, description):
        """Returns the first true value of `condition()`. Raises TimeoutError after EVENT_SECONDS."""
        deadline = time.monotonic() + EVENT_SECONDS
        while not (value := condition()):
            if time.monotonic() > deadline:
                raise TimeoutError(f"timed out waiting until {description}; dead letters: {len(self.dead_letters())}")
            time.sleep(0.03)
        return value

    def wait_until_ready(self):
        """Starts the servers that are not running. PostgreSQL fails to start until its old backends have exited."""
        def is_ready():
            for server in self.servers:
                server.start()
            return (all(send_request(self.ports[name], "GET", "/")[0] for name in ("provider", *self.services))
                    and send_request(self.ports["admin"], "GET", "/readyz")[0] == 200)

        self.query("SELECT 1")
        self.wait_for(is_ready, "all servers are ready")

    def query(self, statement, *values):
        """Returns the rows of a query. Restarts the database first if necessary."""
        def try_query():
            self.database.start()
            with contextlib.suppress(psycopg.OperationalError), psycopg.connect(self.url) as db:
                return [db.execute(statement, values).fetchall()]

        return self.wait_for(try_query, "the database responds")[0]

    def query_provider(self, statement, *values):
        with contextlib.closing(sqlite3.connect(self.directory / "provider.db", timeout=30)) as db, db:
            return db.execute(statement, values).fetchall()

    def count_rides(self):
        return self.query("SELECT count(*) FROM rides")[0][0]

    def count_open_records(self):
        """Returns the number of Oncegate's records that have no response, or None if it cannot list them."""
        count, cursor = 0, ""
        while cursor is not None:
            status, body = send_request(self.ports["admin"], "GET",
                                        "/v1/records?limit=1000" + (f"&cursor={cursor}" if cursor else ""))
            if status != 200:
                return None
            page = json.loads(body)
            count += sum(record["state"] != "completed" for record in page["records"])
            cursor = page["next"]
        return count

    def dead_letters(self):
        """Returns the key hashes of all requests that became dead letters, even if a late response finished them."""
        log = self.proxy.log.read_text() if self.proxy.log.exists() else ""
        return set(re.findall(r'"key_hash":"(\w+)".*"delivery":"undelivered"', log))

    def _find_service(self, condition):
        """Waits for an instance that has a session with this condition on pg_stat_activity, and returns it."""
        statement = f"SELECT application_name FROM pg_stat_activity WHERE application_name = ANY(%s) AND {condition}"
        rows = self.wait_for(lambda: self.query(statement, list(self.services)), f"a session has {condition}")
        return self.services[self.random.choice(rows)[0]]

    def kill_service(self):
        self._find_service("state IS NOT NULL").stop()

    def kill_proxy(self):
        self.proxy.stop()

    def kill_database(self):
        self.database.stop()

    def freeze_service(self):
        """Freezes an instance inside a step, and resumes it after the other instance has finished its rides."""
        with psycopg.connect(self.url) as db:
            db.execute(f"LOCK {self.random.choice(['rides', 'payments', 'outbox'])} IN SHARE MODE")
            service = self._find_service("wait_event = 'relation'")
            service.send(signal.SIGSTOP)
        (frozen_at,), = self.query("SELECT now()")
        self.wait_for(lambda: not self.query(
            "SELECT 1 FROM rides WHERE state = 'pending' AND created_at < %s UNION ALL "
            "SELECT 1 FROM pg_stat_activity WHERE application_name = %s AND backend_xid IS NOT NULL",
            frozen_at, service.name), "the rides of the frozen instance are finished")
        service.send(signal.SIGCONT)

    def forget_keys(self):
        """Stops both instances and the provider for 25 hours, while a ride without a client has an unsaved charge.

        The outage is simulated by subtracting its length from the times that the service and the provider have stored.
        """
        def has_unsaved_charge():
            rides = self.query("SELECT id::text FROM rides WHERE state = 'pending' AND starts_with(reference, 'gone') "
                               "AND id NOT IN (SELECT ride FROM payments)")
            return any(self.query_provider("SELECT 1 FROM charges WHERE reference = ?", *ride) for ride in rides)

        with psycopg.connect(self.url) as db:
            db.execute("LOCK payments IN SHARE MODE")
            self.wait_for(has_unsaved_charge, "a charge is not saved")
            for server in (*self.services.values(), self.provider):
                server.stop()
            db.execute("UPDATE rides SET created_at = created_at - %s * interval '1 second'", [KEY_SECONDS + 3600])
            self.query_provider("UPDATE charges SET created = created - ?", KEY_SECONDS + 3600)


class Clients:
    """Threads that book rides. `responses` maps each reference to its final (status, body), or to None."""

    def __init__(self, port, count):
        self.responses, self._port, self._finishing = {}, port, threading.Event()
        self._threads = [threading.Thread(target=self._run, args=[number], daemon=True) for number in range(count)]
        for thread in self._threads:
            thread.start()

    def _run(self, client):
        is_gone = client % 3 == 0
        for number in itertools.takewhile(lambda _: not self._finishing.is_set(), itertools.count(1)):
            reference = f"{'gone' if is_gone else 'retrying'}-{client}-{number}"
            body = json.dumps({"reference": reference, "amount": number % 5000 + 1,
                               "card": "declined" if number % 10 == 0 else "valid"})
            headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json",
                       "Idempotency-Key": reference}
            self.responses[reference] = None
            while True:
                status, response = send_request(self._port, "POST", "/rides", body, headers)
                if status is not None and status < 500 and status not in (409, 429):
                    self.responses[reference] = status, json.loads(response)
                    break
                time.sleep(0.1)
                if is_gone:
                    break

    def finish(self):
        """Begins no further bookings. Returns true when the current ones have ended."""
        self._finishing.set()
        return not any(thread.is_alive() for thread in self._threads)


def run(system, options):
    """Runs the load and the faults, and waits for all bookings. Returns the responses and the names of the faults."""
    kinds = [system.kill_service, system.kill_proxy, system.kill_database, system.freeze_service]
    if options.forget_keys:
        kinds.insert(0, system.forget_keys)
    faults = list(itertools.islice(itertools.cycle(kinds), options.faults))
    system.random.shuffle(faults)
    system.start()
    clients = Clients(system.ports["proxy"], options.clients)
    for number, fault in enumerate([*faults, None], 1):
        target = options.operations * number // (len(faults) + 1)
        # The system must make progress after each fault, even if it has already reached the target.
        while True:
            previous = system.count_rides()
            system.wait_for(lambda: system.count_rides() > previous, "another ride is created")
            if previous >= target:
                break
        if fault:
            fault()
            system.wait_until_ready()
    system.wait_for(clients.finish, "each retrying client has a final response")
    system.wait_for(lambda: system.count_open_records() == 0, "Oncegate has a response for each request")
    system.kill_database()  # The checks must see only durable data.
    return clients.responses, collections.Counter(fault.__name__ for fault in faults)


def group(rows):
    """Returns a mapping from the first column to a list of the remaining columns."""
    groups = collections.defaultdict(list)
    for key, *values in rows:
        groups[key].append(tuple(values))
    return groups


def find_violations(system, responses):
    """Compares the service's tables, the provider's charges and the responses. Yields (description, reference)."""
    rides = group(system.query("SELECT reference, id::text, amount, state FROM rides"))
    payments = group(system.query("SELECT ride::text, charge, status FROM payments"))
    events = group(system.query("SELECT ride::text, event FROM outbox"))
    charges = group(system.query_provider("SELECT reference, id, status, amount FROM charges"))
    for reference, response in responses.items():
        if len(rides[reference]) > 1:
            yield "more than one ride", reference
        if response and not rides[reference]:
            yield "a response but no ride", reference
        is_declined = reference.endswith("0")
        status, state, result = (402, "declined", "declined") if is_declined else (201, "booked", "succeeded")
        for ride, amount, actual_state in rides[reference]:
            ride_charges = charges.pop(ride, [])
            if actual_state != state:
                yield f"the state {actual_state} instead of {state}", reference
            if events[ride] != [(f"ride.{state}",)]:
                yield "a missing, repeated or wrong outbox row", reference
            if len(ride_charges) != 1:
                yield "more than one charge" if ride_charges else "no charge", reference
                continue
            charge = ride_charges[0][0]
            if ride_charges != [(charge, result, amount)] or payments[ride] != [(charge, result)]:
                yield "a payment that differs from the charge", reference
            if response and response != (status, {"ride": ride, "charge": charge, "state": state}):
                yield "a wrong response", reference
    for ride in charges:
        yield "a charge but no ride", ride
    for key_hash in system.dead_letters():  # The completer has far more attempts than a run needs.
        yield "a dead letter", key_hash


def print_counts(system, responses, faults):
    rides = dict(system.query("SELECT id::text, reference FROM rides"))
    gone = {ride for ride, reference in rides.items() if reference.startswith("gone")}
    log = "".join(service.log.read_text() for service in system.services.values())
    resumed = {ride for ride, attempt in re.findall(r"finishing ride (\S+) in attempt (\d+)", log) if attempt != "1"}
    lookups = re.findall(r"a lookup found (\d+)", system.provider.log.read_text())
    for name, value in {
        "operations": len(rides),
        "faults": f"{faults.total()} ({', '.join(f'{name} {count}' for name, count in sorted(faults.items()))})",
        "operations that were sent only once": len(gone),
        "  without a final response": sum(responses[rides[ride]] is None for ride in gone),
        "  whose last step the completer ran": len(gone & resumed),
        "requests that were sent only once and not accepted": len(responses.keys() - rides.values()),
        "keys that the provider forgot": system.query_provider("SELECT count(*) FROM charges WHERE key IS NULL")[0][0],
        "lookups that found a charge": len(lookups) - lookups.count("0"),
        "lookups that found none": lookups.count("0"),
    }.items():
        print(f"{name}: {value}")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--oncegate", default="oncegate", help="the path of the program")
    parser.add_argument("--operations", type=int, default=5000, help="the minimum number of rides")
    parser.add_argument("--faults", type=int, default=30)
    parser.add_argument("--clients", type=int, default=9)
    parser.add_argument("--store", choices=["sqlite", "postgresql"], default="sqlite", help="Oncegate's store")
    parser.add_argument("--forget-keys", action="store_true",
                        help="include outages that outlast the provider's idempotency keys")
    parser.add_argument("--without-lookup", action="store_true",
                        help="never look up a charge, which causes duplicates with --forget-keys")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000), help="selects the order of the faults")
    parser.add_argument("--keep", action="store_true", help="keep the directory with the logs and databases")
    options = parser.parse_args()
    for name in [name for name in os.environ if name.startswith("PG")]:  # These describe the user's own database.
        del os.environ[name]

    with contextlib.ExitStack() as cleanups:
        directory = pathlib.Path(tempfile.mkdtemp(prefix="oncegate-storm-"))
        print(f"seed: {options.seed}", flush=True)
        if options.keep:
            print(f"directory: {directory}", flush=True)
        else:
            cleanups.callback(shutil.rmtree, directory, ignore_errors=True)
        system = System(directory, options)
        cleanups.callback(system.stop)
        responses, faults = run(system, options)
        violations = group(find_violations(system, responses))
        print_counts(system, responses, faults)
    for description, references in violations.items():
        print(f"operations with {description}: {len(references)}, such as {references[0][0]}")
    if not violations:
        print("each operation has one ride, one charge and one outbox row")
    return 1 if violations else 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    sys.exit(main())
