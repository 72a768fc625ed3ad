"""Gives access to the external database that ONCEGATE_TEST_STORE_URL names. See tests/README.md."""

import functools
import os
import secrets
import urllib.parse

from .postgres import psql

EXTERNAL_URL = os.environ.get("ONCEGATE_TEST_STORE_URL")


# Few partitions make a store quick to create, and tests expect a lease to end on time. Only Citus uses these settings.
TEST_SETTINGS = {"citus.shard_count": 2, "oncegate.clock_skew_ms": 0}


def with_settings(url, settings):
    """Returns `url` with the dict of PostgreSQL `settings` added to its parameter `options`."""
    if not settings:
        return url
    parts = urllib.parse.urlsplit(url)
    query = dict(urllib.parse.parse_qsl(parts.query))
    query["options"] = (query.get("options", "") + "".join(f" -c {n}={v}" for n, v in settings.items())).strip()
    return parts._replace(query=urllib.parse.urlencode(query, quote_via=urllib.parse.quote)).geturl()


@functools.cache
def external_is_citus():
    return bool(EXTERNAL_URL and psql(EXTERNAL_URL, "SELECT 1 FROM pg_extension WHERE extname = 'citus'"))


def drop_store(url, name, tries=5):
    """Drops the schema `name` and the schemas of its partitions.

    On Citus, DROP SCHEMA can deadlock with the DDL of a test that uses another schema, and is then repeated."""
    partitions = psql(url, f"SELECT nspname FROM pg_namespace WHERE nspname ~ '^{name}_p[0-9]+$'").split()
    try:
        psql(url, "SELECT pg_advisory_lock(hashtext('oncegate_test'))",
             f"DROP SCHEMA IF EXISTS {', '.join([name, *partitions])} CASCADE")
    except AssertionError as error:
        if tries == 1 or "40P01" not in str(error):
            raise
        drop_store(url, name, tries - 1)


def new_external_schema(add_cleanup):
    """Returns an unused schema name, and passes a function that drops the store to `add_cleanup`.

    Stores are isolated by schema, because CREATE DATABASE does not create a database on the workers of a cluster."""
    name = f"oncegate_test_{secrets.token_hex(6)}"
    add_cleanup(lambda: drop_store(EXTERNAL_URL, name))
    return name


def external_address():
    """Returns the (host, port) of the external database."""
    url = urllib.parse.urlsplit(EXTERNAL_URL)
    return url.hostname, url.port or 5432


def external_url_through(port, *parameters):
    """Returns the external URL with a loopback relay's `port` as its address, and with `parameters` (NAME=VALUE).

    The URL keeps its host name, against which libpq verifies a certificate."""
    url = urllib.parse.urlsplit(EXTERNAL_URL)
    user, separator, address = url.netloc.rpartition("@")
    host = address.removesuffix(f":{url.port}")
    query = "&".join(filter(None, [url.query, "hostaddr=127.0.0.1", *parameters]))
    return url._replace(netloc=f"{user}{separator}{host}:{port}", query=query).geturl()
