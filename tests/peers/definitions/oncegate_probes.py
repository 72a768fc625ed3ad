"""Oncegate with PostgreSQL and outcome probes (`unknown_outcome: ask`)."""

from tests.harness.blocked import paused_postgres
from tests.harness.postgres import shared_postgres
from tests.peers.definitions.oncegate import Definition as DefaultOncegate


class Definition(DefaultOncegate):
    name = "Oncegate with probes"
    description = "idempotency proxy, with PostgreSQL and outcome probes"
    probes_outcome = True
    policy = {"unknown_outcome": "ask", "ask": {"get": "/by-key/{key}"}}

    def store_url(self):
        return shared_postgres().new_database()

    def store_outage(self):
        """Suspends PostgreSQL. Connections stay open, but queries hang."""
        return paused_postgres(shared_postgres())
