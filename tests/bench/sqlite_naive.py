"""Measures the baseline for the SQLite store: one transaction for each claim and one for each completion.

    python3 tests/bench/sqlite_naive.py --seconds 5 --clients 1 [--directory DIR] [--schema FILE]

The table, row size and durability settings (WAL, synchronous=FULL) match Oncegate's. A single client is the best case,
because SQLite allows one writer at a time and blocked writers sleep. The output is a JSON object. The CPU time includes
about 20 microseconds of interpreter overhead per request.
"""

import argparse
import json
import multiprocessing
import os
import resource
import sqlite3
import tempfile
import time

SCHEMA = os.path.join(os.path.dirname(__file__), "..", "..", "src", "store", "schema", "001_records.sqlite.sql")
HEAD, BODY, FINGERPRINT = b"h" * 120, b"x" * 1024, b"f" * 90
CLAIM = ("INSERT INTO records (id, route, state, attempt, owner, fingerprint, created_at, lease_until, expires_at, remembered_until, due_at)"
         " VALUES (?, 'create-payment', 0, 1, ?, ?, ?, ?, ?, ?, ?)")
COMPLETE = "UPDATE records SET state = 2, completed_at = ?, body_bytes = 1024, head = ?, body = ? WHERE id = ?"


def connect(path):
    database = sqlite3.connect(path, isolation_level=None, timeout=60)
    database.execute("PRAGMA journal_mode = WAL")
    database.execute("PRAGMA synchronous = FULL")
    return database


def simulate_request(database):
    """Looks up and claims a key in one durable transaction, then completes the record in a second one."""
    record, now = os.urandom(32), int(time.time() * 1000)
    database.execute("BEGIN IMMEDIATE")
    database.execute("SELECT state FROM records WHERE id = ?", (record,)).fetchone()
    database.execute(CLAIM, (record, record[:16], FINGERPRINT, now, now, now, now, now + 86_400_000))
    database.execute("COMMIT")
    database.execute("BEGIN IMMEDIATE")
    database.execute(COMPLETE, (now, HEAD, BODY, record))
    database.execute("COMMIT")


def client(path, seconds, results):
    database = connect(path)
    completed, deadline = 0, time.monotonic() + seconds
    while time.monotonic() < deadline:
        simulate_request(database)
        completed += 1
    usage = resource.getrusage(resource.RUSAGE_SELF)
    results.put((completed, usage.ru_utime + usage.ru_stime))


def measure(directory, schema, clients, seconds):
    path = os.path.join(directory, "naive.db")
    database = connect(path)
    with open(schema, encoding="utf-8") as file:
        database.executescript(file.read())
    database.close()
    results = multiprocessing.Queue()
    workers = [multiprocessing.Process(target=client, args=(path, seconds, results)) for _ in range(clients)]
    for worker in workers:
        worker.start()
    totals = [results.get() for _ in workers]
    for worker in workers:
        worker.join()
    completed = sum(count for count, _ in totals)
    return {"clients": clients, "requests_per_second": round(completed / seconds, 1),
            "cpu_us_per_request": round(sum(cpu for _, cpu in totals) / max(completed, 1) * 1e6, 1)}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=5)
    parser.add_argument("--clients", type=int, default=1)
    parser.add_argument("--directory", help="directory for the database (default: the system's temporary directory)")
    parser.add_argument("--schema", default=SCHEMA)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="oncegate-naive-", dir=options.directory) as directory:
        print(json.dumps(measure(directory, options.schema, options.clients, options.seconds)))


if __name__ == "__main__":
    main()
