-- The SQLite schema of the first release. Tables and columns have the meaning that 010_baseline.postgres.sql describes,
-- and the comments here explain the differences. IDs are stored in full. The schema contains no rules, because the
-- program decides each write with store/transitions.

-- `number` increases with each insert, so it orders the records by age without another index.
CREATE TABLE records (
    number             INTEGER PRIMARY KEY,
    id                 BLOB    NOT NULL UNIQUE,
    route              TEXT    NOT NULL,
    state              TEXT    NOT NULL DEFAULT 'in_flight',
    attempt            INTEGER NOT NULL DEFAULT 1,
    owner              BLOB    NOT NULL,
    fingerprint        BLOB    NOT NULL,
    created_ms         INTEGER NOT NULL,
    lease_until_ms     INTEGER NOT NULL,
    expires_ms         INTEGER NOT NULL,
    ttl_ms             INTEGER NOT NULL,
    tombstone_ms       INTEGER NOT NULL,
    completed_ms       INTEGER,
    reason             TEXT    NOT NULL DEFAULT '',
    upstream_committed INTEGER NOT NULL DEFAULT 0,
    chunks             INTEGER NOT NULL DEFAULT 0,
    body_bytes         INTEGER NOT NULL DEFAULT 0,
    trace_id           TEXT    NOT NULL DEFAULT '',
    summary            BLOB    NOT NULL DEFAULT x'',
    checkpoint_name    TEXT,
    checkpoint_state   TEXT
) STRICT;
CREATE INDEX records_by_expiry ON records (expires_ms);

-- Finds the open records without a scan. completed_ms is null in all entries, so they are in the order of `number`.
CREATE INDEX records_open ON records (completed_ms) WHERE state IN ('in_flight', 'unknown');

-- The key is the number of the record, so the table needs no index and inserts append to it.
CREATE TABLE responses (
    number INTEGER PRIMARY KEY,
    head   BLOB    NOT NULL,
    body   BLOB    NOT NULL
) STRICT;

CREATE TABLE chunks (
    id       BLOB    NOT NULL,
    owner    BLOB    NOT NULL,
    position INTEGER NOT NULL,
    bytes    BLOB    NOT NULL,
    PRIMARY KEY (id, owner, position)
) STRICT;

-- Only an open record has a request, because the write that finishes a record also deletes its request.
CREATE TABLE requests (
    id                  BLOB    NOT NULL PRIMARY KEY,
    created_ms          INTEGER NOT NULL,
    due_ms              INTEGER NOT NULL,
    tries               INTEGER NOT NULL DEFAULT 0,
    missing_route_count INTEGER NOT NULL DEFAULT 0,
    acknowledged        INTEGER NOT NULL,
    dead_letter         INTEGER NOT NULL DEFAULT 0,
    maybe_executed      INTEGER NOT NULL DEFAULT 0,
    reason              TEXT    NOT NULL DEFAULT '',
    entity              BLOB    NOT NULL,
    sequence            BLOB    NOT NULL
) STRICT;
CREATE INDEX requests_by_due_time ON requests (due_ms) WHERE NOT dead_letter;
CREATE INDEX requests_dead_letters ON requests (id) WHERE dead_letter;
CREATE INDEX requests_by_arrival ON requests (entity, sequence, dead_letter, created_ms) WHERE entity <> x'';

-- The head and body of a request are in a separate table, because SQLite rewrites the whole row on every update.
CREATE TABLE request_contents (
    id   BLOB NOT NULL PRIMARY KEY,
    head BLOB NOT NULL,
    body BLOB NOT NULL
) STRICT;

-- These triggers take the place of ON DELETE CASCADE. Foreign keys would add a lookup to each insert, and the sqlite3
-- shell does not enforce them by default.
CREATE TRIGGER record_deleted AFTER DELETE ON records BEGIN
    DELETE FROM responses WHERE number = old.number;
    DELETE FROM chunks WHERE id = old.id;
    DELETE FROM requests WHERE id = old.id;
END;
CREATE TRIGGER request_deleted AFTER DELETE ON requests BEGIN
    DELETE FROM request_contents WHERE id = old.id;
END;

CREATE TABLE entity_locks (
    entity     BLOB    NOT NULL PRIMARY KEY,
    sequence   BLOB    NOT NULL,
    holder     BLOB    NOT NULL,
    expires_ms INTEGER NOT NULL
) STRICT;
CREATE INDEX entity_locks_by_expiry ON entity_locks (expires_ms);

CREATE TABLE invalidations (
    id         BLOB    NOT NULL PRIMARY KEY,
    deleted_ms INTEGER NOT NULL,
    reason     TEXT    NOT NULL
) STRICT;
CREATE INDEX invalidations_by_time ON invalidations (deleted_ms);

-- The settings from which each route derives, or recently derived, its record IDs. See StoredRoute in store/command.
-- No record that was created up to last_used_ms has a number above last_number.
CREATE TABLE route_settings (
    id            TEXT    NOT NULL PRIMARY KEY,
    route         TEXT    NOT NULL,
    first_used_ms INTEGER NOT NULL,
    last_used_ms  INTEGER NOT NULL,
    last_number   INTEGER NOT NULL,
    revision      INTEGER NOT NULL,
    acknowledged  TEXT    NOT NULL,
    settings      TEXT    NOT NULL
) STRICT;

-- The running process. A row that remains at startup belongs to a process that crashed.
CREATE TABLE instances (
    name         TEXT    NOT NULL PRIMARY KEY,
    settings_ids TEXT    NOT NULL,
    renewed_ms   INTEGER NOT NULL
) STRICT;

-- The secret for record IDs in logs, which keeps them stable across instances and restarts (core/record/log_id).
CREATE TABLE log_secret (
    one    INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
    secret TEXT    NOT NULL
) STRICT;
INSERT INTO log_secret VALUES (1, hex(randomblob(32)));

-- A record with the status of its request. store/sqlite/calls.cpp reads the columns in this order.
CREATE VIEW record_status AS
SELECT r.number, q.id IS NOT NULL AS has_request, r.id, r.route, r.state, r.attempt, r.owner, r.fingerprint,
       r.created_ms, r.lease_until_ms, r.expires_ms, r.ttl_ms, r.tombstone_ms, r.completed_ms, r.reason,
       r.upstream_committed, r.trace_id, r.summary, q.dead_letter IS 0 AS queued,
       q.dead_letter IS 0 AND q.acknowledged AS awaits_delivery, r.chunks, r.body_bytes
FROM records r
LEFT JOIN requests q ON q.id = r.id;

-- A request with the columns of its record. CROSS JOIN makes SQLite search the requests first.
CREATE VIEW request_status AS
SELECT q.*, r.route, r.attempt, r.expires_ms, NOT q.dead_letter AND q.acknowledged AS awaits_delivery
FROM requests q
CROSS JOIN records r ON r.id = q.id;
