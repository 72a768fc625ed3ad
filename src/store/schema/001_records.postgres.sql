-- Run with the store's schema first in search_path. Times use the database clock, truncated to milliseconds.
CREATE TABLE records (
    id               bytea       NOT NULL PRIMARY KEY,
    route            text        NOT NULL,
    state            smallint    NOT NULL,
    claim_rules      smallint    NOT NULL,
    attempt          integer     NOT NULL,
    owner            bytea       NOT NULL,
    fingerprint      bytea       NOT NULL,
    created_at       timestamptz NOT NULL,
    lease_until      timestamptz NOT NULL,
    expires_at       timestamptz NOT NULL,
    remembered_until timestamptz NOT NULL,
    due_at           timestamptz NOT NULL,
    completed_at     timestamptz,
    reason           text        NOT NULL DEFAULT '',
    chunks           integer     NOT NULL DEFAULT 0,
    body_bytes       bigint      NOT NULL DEFAULT 0,
    head             bytea,
    body             bytea
);
COMMENT ON COLUMN records.id IS 'SHA-256 over the length-prefixed scope parts and the key';
COMMENT ON COLUMN records.state IS '0 in flight (unknown after lease_until), 1 unknown, 2 completed, 3 not replayable, 4 tombstone';
COMMENT ON COLUMN records.claim_rules IS 'flags of the last claim: 1 reject tombstones, 2 take over unknown attempts, 4 replaced an expired record';
COMMENT ON COLUMN records.due_at IS 'when the reaper next checks the record: at expiry, then when the tombstone expires';

-- Compression is disabled. It costs four times as much as storing a body, and most bodies are already compressed.
ALTER TABLE records ALTER COLUMN body SET STORAGE EXTERNAL;

-- This index is cheap to maintain, because rows arrive roughly in due_at order and touch the same few pages.
CREATE INDEX records_due ON records (due_at);

CREATE TABLE chunks (
    id    bytea   NOT NULL,
    owner bytea   NOT NULL,
    piece integer NOT NULL,
    bytes bytea   NOT NULL,
    PRIMARY KEY (id, owner, piece)
);
COMMENT ON TABLE chunks IS 'chunks of large response bodies, keyed by the claim that wrote them';
ALTER TABLE chunks ALTER COLUMN bytes SET STORAGE EXTERNAL;
