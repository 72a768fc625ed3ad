#!/usr/bin/env python3
"""Kills processes at random and verifies that each payment is executed exactly once.

The script starts PostgreSQL, a payments API (payments.py or payments.mjs) and Oncegate on loopback ports, with their
files in a temporary directory. Clients send payments with unique keys and retry each one until it succeeds, while the
script kills the three servers with SIGKILL and restarts them. At the end, it checks that there is one payment per key
and that each client received the response that was committed.
"""
import argparse
import collections
import glob
import http.client
import json
import os
import pwd
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time

HERE = os.path.dirname(os.path.abspath(__file__))
RECOVERY_SECONDS = 90  # Time allowed after the last kill for leases to expire and retries to succeed.

CONFIG = """
server: {{ listeners: [{{ bind: "127.0.0.1:{proxy}" }}], threads: 2 }}
admin: {{ bind: "127.0.0.1:{admin}" }}
store: {{ url: "postgresql://postgres@127.0.0.1:{database}/postgres" }}
upstreams:
  payments: {{ servers: ["http://127.0.0.1:{api}"], timeouts: {{ connect: 1s, response: 5s }} }}
routes:
  - name: pay
    match: {{ path: /pay }}
    upstream: payments
    idempotency:
      preset: brandur            # a retry resumes an interrupted attempt and invalidates that attempt's token
      lease: 3s
      scope: [route]
"""


class Service:
    """A server process that can be killed and restarted."""

    def __init__(self, name, command, directory, environment=None, user=None):
        self.name, self.kills, self.process = name, 0, None
        self._command = command
        self._options = {"cwd": directory, "env": {**os.environ, **(environment or {})}, **(user or {})}
        self._log = open(os.path.join(directory, name + ".log"), "ab")  # pylint: disable=consider-using-with

    def start(self):
        self.process = subprocess.Popen(self._command, stdout=self._log, stderr=self._log, stdin=subprocess.DEVNULL, **self._options)

    def restart_if_exited(self):
        """Restarts the process if it was killed or failed to start.

        PostgreSQL cannot start while its old backends are alive, and the API cannot start without PostgreSQL.
        """
        if self.process.poll() is not None:
            self.start()

    def kill(self):
        if self.process and self.process.poll() is None:
            self.process.send_signal(signal.SIGKILL)
            self.process.wait()
            self.kills += 1


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def create_database(directory, port):
    programs = sorted(glob.glob("/usr/lib/postgresql/*/bin"))[-1]
    user = {}
    if os.geteuid() == 0:  # PostgreSQL does not run as root
        owner = pwd.getpwnam("postgres")
        os.chown(directory, owner.pw_uid, owner.pw_gid)
        user = {"user": owner.pw_uid, "group": owner.pw_gid, "extra_groups": []}
    data = os.path.join(directory, "data")
    subprocess.run([f"{programs}/initdb", "-D", data, "-U", "postgres", "-A", "trust", "--no-sync"], check=True, cwd=directory,
                   stdout=subprocess.DEVNULL, **user)
    return Service("database", [f"{programs}/postgres", "-D", data, "-p", str(port), "-k", "", "-h", "127.0.0.1"], directory, user=user)


def pay(port, key, amount, deadline):
    """Retries a payment until it returns 201. Returns the response body, or None if the deadline expires."""
    while time.monotonic() < deadline:
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=20)
        try:
            connection.request("POST", "/pay", json.dumps({"amount": amount}),
                               {"Content-Type": "application/json", "Idempotency-Key": key})
            response = connection.getresponse()
            body = response.read()
            if response.status == 201:
                return body
        except (OSError, http.client.HTTPException):
            pass
        finally:
            connection.close()
        time.sleep(0.05)
    return None


class Clients:
    def __init__(self, port, count, seconds):
        self.responses = {}
        self.end = time.monotonic() + seconds
        self._threads = [threading.Thread(target=self._run, args=(port, client_id)) for client_id in range(count)]
        for thread in self._threads:
            thread.start()

    def _run(self, port, client_id):
        for payment in range(1_000_000):
            if time.monotonic() > self.end:
                return
            key = f"client-{client_id}-payment-{payment}"
            self.responses[key] = pay(port, key, payment, self.end + RECOVERY_SECONDS)

    def running(self):
        return any(thread.is_alive() for thread in self._threads)


def kill_randomly(services, clients, rng):
    next_kill = 0.0
    while clients.running():
        now = time.monotonic()
        if next_kill < now < clients.end:
            rng.choice(services).kill()
            next_kill = now + rng.uniform(0.1, 2.0)
        for service in services:
            service.restart_if_exited()
        time.sleep(0.05)


def crash_and_recover(database, port):
    """Kills the database and waits for its recovery, so that the final checks see only durable data."""
    database.kill()
    deadline = time.monotonic() + RECOVERY_SECONDS
    while subprocess.run(["pg_isready", "-q", "-h", "127.0.0.1", "-p", str(port)], check=False).returncode != 0:
        if time.monotonic() > deadline:
            sys.exit("timed out waiting for the database to restart")
        database.restart_if_exited()
        time.sleep(0.05)


def query(port, sql):
    result = subprocess.run(["psql", "-h", "127.0.0.1", "-p", str(port), "-U", "postgres", "-XAtc", sql], check=True, capture_output=True,
                          text=True)
    return result.stdout.split()


def find_violations(clients, port):
    """Yields a message for each inconsistency between the database and the responses that the clients received."""
    payments = query(port, "SELECT id FROM payments")
    confirmed = [json.loads(response)["id"] for response in clients.responses.values() if response]
    duplicates = [payment_id for payment_id, count in collections.Counter(confirmed).items() if count > 1]
    unconfirmed = [key for key, response in clients.responses.items() if not response]
    recorded = int(query(port, "SELECT count(*) FROM oncegate.records WHERE state = 'completed'")[0])
    if unconfirmed:
        yield f"{len(unconfirmed)} keys never got a successful response: {unconfirmed[:3]}"
    if duplicates:
        yield f"{len(duplicates)} payments were returned for more than one key: {duplicates[:3]}"
    if sorted(map(int, payments)) != sorted(confirmed):
        yield f"the {len(payments)} payments in the database do not match the {len(confirmed)} responses received"
    if recorded != len(payments):
        yield f"the database has {len(payments)} payments but {recorded} recorded responses"


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--oncegate", default="oncegate", help="path to the oncegate binary")
    parser.add_argument("--seconds", type=float, default=30)
    parser.add_argument("--clients", type=int, default=8)
    parser.add_argument("--api", default=f"{HERE}/payments.py",
                        help="path to payments.py, or to payments.mjs with node_modules in the same directory")
    parser.add_argument("--by", choices=["sql", "http"], default="sql", help="how the API records its responses")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    options = parser.parse_args()

    directory = tempfile.mkdtemp(prefix="oncegate-storm-")
    ports = {name: free_port() for name in ("proxy", "admin", "database", "api")}
    config = os.path.join(directory, "oncegate.yaml")
    with open(config, "w", encoding="ascii") as file:
        file.write(CONFIG.format(**ports))
    environment = {"DATABASE_URL": f"postgresql://postgres@127.0.0.1:{ports['database']}/postgres"}
    if options.by == "http":
        environment["ONCEGATE_ADMIN"] = f"http://127.0.0.1:{ports['admin']}"
    interpreter = sys.executable if options.api.endswith(".py") else "node"
    services = [
        create_database(directory, ports["database"]),
        Service("proxy", [os.path.abspath(shutil.which(options.oncegate) or options.oncegate), "serve", "-c", config],
                directory),
        Service("api", [interpreter, os.path.abspath(options.api), str(ports["api"])], directory, environment)]
    try:
        for service in services:
            service.start()
        clients = Clients(ports["proxy"], options.clients, options.seconds)
        kill_randomly(services, clients, random.Random(options.seed))
        crash_and_recover(services[0], ports["database"])
        violations = list(find_violations(clients, ports["database"]))
        kills = ", ".join(f"{service.name} {service.kills}" for service in services)
        print(f"{len(clients.responses)} payments by {options.clients} clients; killed: {kills}; seed {options.seed}")
        print("\n".join(violations) or "each payment was executed exactly once and confirmed to its client")
        return 1 if violations else 0
    finally:
        for service in services:
            service.kill()
        if not os.environ.get("KEEP"):
            shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    sys.exit(main())
