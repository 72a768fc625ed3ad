"""Runs a Citus cluster on loopback, from the PostgreSQL installation that ONCEGATE_TEST_CITUS_BINDIR names."""

import concurrent.futures
import os

from .postgres import Postgres, psql

CITUS_BINDIR = os.environ.get("ONCEGATE_TEST_CITUS_BINDIR")

DATABASE = "postgres"
ROLE = "oncegate"
PASSWORDS = {"postgres": "superuser-secret", ROLE: "proxy-secret"}

NODE_SETTINGS = [
    "shared_preload_libraries=citus",
    "wal_level=logical",  # A shard move uses logical replication, so that writes can continue.
    "max_connections=300",
    "max_prepared_transactions=600",
    "citus.node_conninfo=sslmode=disable",  # Otherwise Citus creates certificates and enables TLS on every node.
]


class CitusCluster:
    """A coordinator and `workers` workers, each of which is a Postgres object.

    `shard_count` is the number of partitions of a new store, or None for the default. `settings` lists name=value
    strings for all nodes.
    If `passwords` is true, every connection requires SCRAM authentication, and `url` names a role that is not a
    superuser."""

    def __init__(self, workers=2, shard_count=4, settings=(), passwords=False):
        self._initial_workers = workers
        self._settings = [*NODE_SETTINGS, *([f"citus.shard_count={shard_count}"] if shard_count else []), *settings]
        self._passwords = passwords
        self._servers = []
        self.coordinator = None
        self.workers = []

    @property
    def nodes(self):
        return [self.coordinator, *self.workers]

    @property
    def url(self):
        """The coordinator's URL, for `store.url`."""
        return self._url_for(ROLE if self._passwords else "postgres")

    def _url_for(self, role):
        user = f"{role}:{PASSWORDS[role]}" if self._passwords else role
        return f"postgresql://{user}@127.0.0.1:{self.coordinator.port}/{DATABASE}"

    def sql(self, *commands):
        """Runs `commands` in one session on the coordinator as the superuser, and returns the unaligned output."""
        return psql(self._url_for("postgres"), *commands)

    def start(self):
        """Creates the cluster and returns it."""
        with concurrent.futures.ThreadPoolExecutor() as pool:
            created = [pool.submit(self._create_node) for _ in range(1 + self._initial_workers)]
        # A server is started from this thread, because it receives its stop signal when the starting thread ends.
        self.coordinator, *workers = (self._start_node(node.result()) for node in created)
        self.sql(f"SELECT citus_set_coordinator_host('127.0.0.1', {self.coordinator.port})")
        for worker in workers:
            self._register(worker)
        if self._passwords:
            self.sql(f"CREATE ROLE {ROLE} LOGIN PASSWORD '{PASSWORDS[ROLE]}'",
                     f"GRANT CREATE ON DATABASE {DATABASE} TO {ROLE}")
        return self

    def stop(self):
        """Stops all nodes and deletes their data."""
        while self._servers:
            self._servers.pop().remove()

    def add_worker(self, settings=()):
        """Adds a worker with additional `settings` and returns it. The worker has no data until shards are moved."""
        return self._register(self._start_node(self._create_node(settings)))

    def rebalance(self):
        """Moves shards until all workers have about the same number. Writes continue in the meantime."""
        self.sql("SELECT rebalance_table_shards(rebalance_strategy => 'by_shard_count', "
                 "shard_transfer_mode => 'force_logical')")

    def move_schema(self, schema, worker):
        """Moves a distributed schema to `worker`. Writes continue in the meantime."""
        self.sql(f"SELECT citus_schema_move('{schema}', '127.0.0.1', {worker.port}, 'force_logical')")

    def _create_node(self, settings=()):
        node = Postgres([*self._settings, *settings], programs=os.path.abspath(CITUS_BINDIR))
        self._servers.append(node)
        return node

    def _start_node(self, node):
        if self._passwords:  # The nodes read the passwords for their connections to each other from this file.
            lines = "".join(f"*:*:*:{role}:{password}\n" for role, password in PASSWORDS.items())
            node.environment["PGPASSFILE"] = node.write("pgpass", lines)
        node.start()
        node.sql(DATABASE, "CREATE EXTENSION citus")
        if self._passwords:
            node.sql(DATABASE, f"ALTER ROLE postgres PASSWORD '{PASSWORDS['postgres']}'")
            node.password = PASSWORDS["postgres"]
            node.write("pg_hba.conf", "host all all 127.0.0.1/32 scram-sha-256\n")
            node.sql(DATABASE, "SELECT pg_reload_conf()")
        return node

    def _register(self, worker):
        self.sql(f"SELECT citus_add_node('127.0.0.1', {worker.port})")
        self.workers.append(worker)
        return worker
