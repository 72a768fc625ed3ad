"""Gives access to the external database that ONCEGATE_TEST_STORE_URL names. See tests/README.md."""

import os
import secrets
import urllib.parse

from .postgres import psql

EXTERNAL_URL = os.environ.get("ONCEGATE_TEST_STORE_URL")


def drop_schema(name, tries=5):
    """On Citus, DROP SCHEMA can deadlock with the DDL of a test that uses another schema, and is then repeated."""
    try:
        psql(EXTERNAL_URL, "SELECT pg_advisory_lock(hashtext('oncegate_test'))",
             f"DROP SCHEMA IF EXISTS {name} CASCADE")
    except AssertionError as error:
        if tries == 1 or "40P01" not in str(error):
            raise
        drop_schema(name, tries - 1)


def new_external_schema(add_cleanup):
    """Returns an unused schema name, and passes a function that drops the schema to `add_cleanup`.

    Stores are isolated by schema, because CREATE DATABASE does not create a database on the workers of a cluster."""
    name = f"oncegate_test_{secrets.token_hex(6)}"
    add_cleanup(lambda: drop_schema(name))
    return name


def external_address():
    """Returns the (host, port) of the external database."""
    url = urllib.parse.urlsplit(EXTERNAL_URL)
    return url.hostname, url.port or 5432


def external_url_through(port, *parameters):
    """Returns the external URL with a loopback relay's `port` as its address, and with `parameters` (NAME=VALUE)."""
    url = urllib.parse.urlsplit(EXTERNAL_URL)
    user, separator, _ = url.netloc.rpartition("@")
    query = "&".join(filter(None, [url.query, *parameters]))
    return url._replace(netloc=f"{user}{separator}127.0.0.1:{port}", query=query).geturl()
