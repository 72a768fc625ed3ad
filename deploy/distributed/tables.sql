-- The Oncegate schema for distributed databases, included by the other scripts in this directory. It has one partition
-- instead of eight, which Oncegate detects from the `generations` table. Expired records are deleted individually
-- through an index. The primary key of each per-record table starts with the record ID.
CREATE SCHEMA IF NOT EXISTS oncegate;
SET search_path TO oncegate;

CREATE TABLE schema_migrations (
    version    integer     NOT NULL PRIMARY KEY,
    name       text        NOT NULL,
    applied_at timestamptz NOT NULL DEFAULT now()
);
INSERT INTO schema_migrations (version, name)
VALUES (1, 'records'), (2, 'generations'), (3, 'requests'), (4, 'traces'), (5, 'state_columns');

CREATE TABLE generations (
    slot      smallint    NOT NULL PRIMARY KEY,
    number    bigint      NOT NULL,
    opened_at timestamptz NOT NULL,
    closed_at timestamptz
);
INSERT INTO generations (slot, number, opened_at) VALUES (0, 1, now());

CREATE TABLE records_0 (
    created_at       timestamptz NOT NULL,
    lease_until      timestamptz NOT NULL,
    expires_at       timestamptz NOT NULL,
    remembered_until timestamptz NOT NULL,
    due_at           timestamptz NOT NULL,
    completed_at     timestamptz,
    body_bytes       bigint      NOT NULL DEFAULT 0,
    attempt          integer     NOT NULL,
    chunks           integer     NOT NULL DEFAULT 0,
    state            smallint    NOT NULL,
    id               bytea       NOT NULL PRIMARY KEY,
    owner            bytea       NOT NULL,
    fingerprint      bytea       NOT NULL,
    route            text        NOT NULL,
    reason           text        NOT NULL DEFAULT '',
    trace_id         text        NOT NULL DEFAULT '',
    committed_owner  bytea       NOT NULL DEFAULT ''
);
CREATE INDEX records_0_due ON records_0 (due_at ASC);

CREATE TABLE responses_0 (
    owner bytea NOT NULL,
    id    bytea NOT NULL,
    head  bytea NOT NULL,
    body  bytea NOT NULL,
    PRIMARY KEY (id, owner)
);

CREATE TABLE chunks (
    id     bytea       NOT NULL,
    owner  bytea       NOT NULL,
    piece  integer     NOT NULL,
    bytes  bytea       NOT NULL,
    due_at timestamptz NOT NULL,
    PRIMARY KEY (id, owner, piece)
);

CREATE TABLE log_secret (
    one    boolean NOT NULL PRIMARY KEY CHECK (one),
    secret text    NOT NULL
);
INSERT INTO log_secret VALUES (true, gen_random_uuid()::text || gen_random_uuid()::text);

CREATE TABLE withdrawn (
    id     bytea       NOT NULL PRIMARY KEY,
    at     timestamptz NOT NULL,
    reason text        NOT NULL DEFAULT ''
);
CREATE INDEX withdrawn_at ON withdrawn (at ASC);

CREATE TABLE requests (
    id         bytea       NOT NULL PRIMARY KEY,
    created_at timestamptz NOT NULL,
    due_at     timestamptz NOT NULL,
    tries      integer     NOT NULL DEFAULT 0,
    given_up   boolean     NOT NULL DEFAULT false,
    reason     text        NOT NULL DEFAULT '',
    entity     bytea       NOT NULL,
    sequence   bytea       NOT NULL,
    head       bytea       NOT NULL,
    body       bytea       NOT NULL,
    acknowledged        boolean NOT NULL DEFAULT false,
    maybe_executed      boolean NOT NULL DEFAULT false,
    missing_route_count integer NOT NULL DEFAULT 0
);
CREATE INDEX requests_due ON requests (due_at ASC);

CREATE TABLE turns (
    entity     bytea       NOT NULL PRIMARY KEY,
    sequence   bytea       NOT NULL,
    holder     bytea       NOT NULL,
    expires_at timestamptz NOT NULL
);
CREATE INDEX turns_expiry ON turns (expires_at ASC);

CREATE TABLE checkpoints (
    id         bytea       NOT NULL PRIMARY KEY,
    created_at timestamptz NOT NULL,
    expires_at timestamptz NOT NULL,
    name       text        NOT NULL,
    state      jsonb       NOT NULL
);
CREATE INDEX checkpoints_expiry ON checkpoints (expires_at ASC);
