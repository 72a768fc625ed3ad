-- Adds stored requests (`completer`, `delivery: async`), checkpoints, and entity locks for ordered delivery. A request
-- or checkpoint belongs to the record with the same id and created_at. The triggers below delete it with that record.
CREATE TABLE requests (
    id         BLOB    NOT NULL PRIMARY KEY,
    created_at INTEGER NOT NULL,
    due_at     INTEGER NOT NULL,
    tries      INTEGER NOT NULL DEFAULT 0,
    given_up   INTEGER NOT NULL DEFAULT 0,
    reason     TEXT    NOT NULL DEFAULT '',
    entity     BLOB    NOT NULL,
    sequence   BLOB    NOT NULL
) STRICT;
CREATE INDEX requests_due ON requests (due_at) WHERE given_up = 0;
CREATE INDEX requests_given_up ON requests (id) WHERE given_up = 1;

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

CREATE TRIGGER request_gone AFTER DELETE ON requests BEGIN
    DELETE FROM request_contents WHERE id = old.id;
END;
CREATE TRIGGER record_settled AFTER UPDATE OF state ON records WHEN new.state >= 2 BEGIN
    DELETE FROM requests WHERE id = new.id;
    DELETE FROM checkpoints WHERE new.state = 4 AND id = new.id;
END;
CREATE TRIGGER record_reborn AFTER UPDATE OF created_at ON records WHEN new.created_at <> old.created_at BEGIN
    DELETE FROM requests WHERE id = new.id AND created_at = old.created_at;
    DELETE FROM checkpoints WHERE id = new.id;
END;
CREATE TRIGGER record_gone AFTER DELETE ON records BEGIN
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
