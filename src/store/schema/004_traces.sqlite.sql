-- The trace ID of the latest attempt. It lets an operator find the request if the proxy crashed before logging it.
ALTER TABLE records ADD COLUMN trace_id TEXT NOT NULL DEFAULT '';

-- The secret for record IDs in logs, which keeps them stable across instances and restarts (core/record/log_id).
CREATE TABLE log_secret (
    one    INTEGER NOT NULL PRIMARY KEY CHECK (one = 1),
    secret TEXT    NOT NULL
) STRICT;
INSERT INTO log_secret VALUES (1, hex(randomblob(32)));

-- Whether the proxy acknowledged the request to its sender. If so, the record does not expire while it awaits delivery.
ALTER TABLE requests ADD COLUMN acknowledged INTEGER NOT NULL DEFAULT 0;
