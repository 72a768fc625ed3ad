-- The SQLite schema of the first release. Times are milliseconds since the Unix epoch on the store's clock.

-- States: 0 in flight, 1 unknown, 2 completed, 3 not replayable, 4 tombstone.
-- The large columns come last, so that a claim can read the others without loading them.
CREATE TABLE records (
    id                 BLOB    NOT NULL PRIMARY KEY,
    route              TEXT    NOT NULL,
    state              INTEGER NOT NULL,
    attempt            INTEGER NOT NULL,
    owner              BLOB    NOT NULL,
    fingerprint        BLOB    NOT NULL,
    created_at         INTEGER NOT NULL,
    lease_until        INTEGER NOT NULL,
    expires_at         INTEGER NOT NULL,
    remembered_until   INTEGER NOT NULL,
    due_at             INTEGER NOT NULL,
    completed_at       INTEGER,
    reason             TEXT    NOT NULL DEFAULT '',
    upstream_committed INTEGER NOT NULL DEFAULT 0,
    chunks             INTEGER NOT NULL DEFAULT 0,
    body_bytes         INTEGER NOT NULL DEFAULT 0,
    trace_id           TEXT    NOT NULL DEFAULT '',
    summary            BLOB    NOT NULL DEFAULT x'',
    head               BLOB,
    body               BLOB
) STRICT;

-- due_at is when the reaper next checks a record: at expiry, and again when its tombstone expires.
CREATE INDEX records_due ON records (due_at);

-- Finds the in-flight and unknown records without a scan. All entries have the same key, so they are in rowid order.
CREATE INDEX records_open ON records (state < 2) WHERE state < 2;

-- Chunks of large response bodies, keyed by the claim that wrote them.
CREATE TABLE chunks (
    id    BLOB    NOT NULL,
    owner BLOB    NOT NULL,
    piece INTEGER NOT NULL,
    bytes BLOB    NOT NULL,
    PRIMARY KEY (id, owner, piece)
) STRICT;

-- Invalidations for recently deleted records, which the response cache polls. The reaper deletes rows that are older
-- than the invalidation window.
CREATE TABLE withdrawn (
    id     BLOB    NOT NULL PRIMARY KEY,
    at     INTEGER NOT NULL,
    reason TEXT    NOT NULL DEFAULT ''
) STRICT;
CREATE INDEX withdrawn_at ON withdrawn (at);

-- Stored requests (`completer`, `delivery: async`). A request or checkpoint belongs to the record with the same id and
-- created_at. The triggers below delete it with that record.
CREATE TABLE requests (
    id                  BLOB    NOT NULL PRIMARY KEY,
    created_at          INTEGER NOT NULL,
    due_at              INTEGER NOT NULL,
    tries               INTEGER NOT NULL DEFAULT 0,
    missing_route_count INTEGER NOT NULL DEFAULT 0,  -- consecutive times the request was due without its route
    acknowledged        INTEGER NOT NULL,            -- the sender was told that the request is accepted
    given_up            INTEGER NOT NULL DEFAULT 0,  -- the request is a dead letter
    maybe_executed      INTEGER NOT NULL DEFAULT 0,  -- the upstream may have executed this dead letter
    reason              TEXT    NOT NULL DEFAULT '',
    entity              BLOB    NOT NULL,
    sequence            BLOB    NOT NULL
) STRICT;
CREATE INDEX requests_due ON requests (due_at) WHERE given_up = 0;
CREATE INDEX requests_given_up ON requests (id) WHERE given_up = 1;
CREATE INDEX requests_arrival ON requests (entity, sequence, given_up, created_at) WHERE entity <> x'';

-- The head and body are in a separate table, because SQLite rewrites the whole row on every update.
CREATE TABLE request_contents (
    id   BLOB NOT NULL PRIMARY KEY,
    head BLOB NOT NULL,
    body BLOB NOT NULL
) STRICT;

CREATE TABLE checkpoints (
    id         BLOB    NOT NULL PRIMARY KEY,
    created_at INTEGER NOT NULL,
    name       TEXT    NOT NULL,
    state      TEXT    NOT NULL
) STRICT;

CREATE TRIGGER request_deleted AFTER DELETE ON requests BEGIN
    DELETE FROM request_contents WHERE id = old.id;
END;
CREATE TRIGGER record_finished AFTER UPDATE OF state ON records WHEN new.state >= 2 BEGIN
    DELETE FROM requests WHERE id = new.id;
    DELETE FROM checkpoints WHERE new.state = 4 AND id = new.id;
END;
CREATE TRIGGER record_reused AFTER UPDATE OF created_at ON records WHEN new.created_at <> old.created_at BEGIN
    DELETE FROM requests WHERE id = new.id AND created_at = old.created_at;
    DELETE FROM checkpoints WHERE id = new.id;
END;
CREATE TRIGGER record_deleted AFTER DELETE ON records BEGIN
    DELETE FROM requests WHERE id = old.id;
    DELETE FROM checkpoints WHERE id = old.id;
END;

-- Entity locks. `sequence` is the sort key of the newest message delivered for the entity. `holder` is the ID of the
-- record that holds the lock while it is in flight.
CREATE TABLE turns (
    entity     BLOB    NOT NULL PRIMARY KEY,
    sequence   BLOB    NOT NULL,
    holder     BLOB    NOT NULL,
    expires_at INTEGER NOT NULL
) STRICT;
CREATE INDEX turns_expiry ON turns (expires_at);

-- The settings from which each route derives, or recently derived, its record IDs. See StoredRoute in store/command.
-- No record that was created up to last_used_ms has a rowid above last_rowid.
CREATE TABLE route_settings (
    id            TEXT    NOT NULL PRIMARY KEY,
    route         TEXT    NOT NULL,
    first_used_ms INTEGER NOT NULL,
    last_used_ms  INTEGER NOT NULL,
    last_rowid    INTEGER NOT NULL,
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
