-- Invalidations for recently deleted records, which the response cache polls. The reaper deletes rows that are older
-- than the invalidation window.
CREATE TABLE withdrawn (
    id     BLOB    NOT NULL PRIMARY KEY,
    at     INTEGER NOT NULL,
    reason TEXT    NOT NULL DEFAULT ''
) STRICT;
CREATE INDEX withdrawn_at ON withdrawn (at);
