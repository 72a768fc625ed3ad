-- The PostgreSQL schema of the first release.
--
-- Times are milliseconds since the Unix epoch on the database's clock, and durations are milliseconds. Integers keep
-- all arithmetic immutable, which Citus requires in writes.

CREATE TYPE record_state AS ENUM ('in_flight', 'unknown', 'completed', 'not_replayable', 'tombstone');

-- Partitions. A store that is created on a Citus cluster keeps its records in distributed schemas, which have the same
-- tables as a single server. The search path selects the partition, so both use the same statements.

-- partition_schemas() returns the names of those schemas, or an empty array. clock_skew_ms() is added to each lease,
-- because after a shard move or through the coordinator, another node's clock decides whether the lease has expired.
DO $$
DECLARE
    names   text[] := '{}';
    name    text;
    total   integer;
    skew_ms bigint := 0;
BEGIN
    IF EXISTS (SELECT FROM pg_extension WHERE extname = 'citus') THEN
        -- Citus requires one connection per worker in a transaction that also creates types and functions.
        SET LOCAL citus.multi_shard_modify_mode = 'sequential';
        skew_ms := coalesce(nullif(current_setting('oncegate.clock_skew_ms', true), ''), '5000');
        -- A batch needs separate statements for each partition, so Citus's default of 32 is too high for few workers.
        SELECT CASE source WHEN 'default' THEN greatest(2 * workers, 4) ELSE setting::integer END INTO total
        FROM pg_settings, (SELECT count(*) AS workers FROM pg_dist_node
                           WHERE noderole = 'primary' AND shouldhaveshards AND groupid <> 0) AS cluster
        WHERE pg_settings.name = 'citus.shard_count';
        FOR number IN 0..total - 1 LOOP
            name := format('%s_p%s', current_schema(), number);
            IF octet_length(name) > 63 THEN
                RAISE EXCEPTION 'store.schema is too long for the partition name %', name;
            END IF;
            EXECUTE format('CREATE SCHEMA %I', name);
            names := names || name;
        END LOOP;
    END IF;
    EXECUTE format('CREATE FUNCTION partition_schemas() RETURNS text[] LANGUAGE sql IMMUTABLE RETURN %L::text[]',
                   names);
    EXECUTE format('CREATE FUNCTION clock_skew_ms() RETURNS bigint LANGUAGE sql IMMUTABLE RETURN %s', skew_ms);
END
$$;

-- Runs a script in each partition. It also runs in the current schema if there are no partitions or `and_here` is set.
CREATE FUNCTION in_each_partition(script text, and_here boolean DEFAULT false) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    path CONSTANT text := current_setting('search_path');
    name text;
BEGIN
    FOREACH name IN ARRAY partition_schemas() LOOP
        PERFORM set_config('search_path', format('%I, %s', name, path), true);
        EXECUTE script;
        PERFORM set_config('search_path', path, true);
    END LOOP;
    IF and_here OR cardinality(partition_schemas()) = 0 THEN
        EXECUTE script;
    END IF;
END
$$;

-- Puts the partition of a short ID first in the search path. store/citus/placement.hpp has the same rule.
CREATE FUNCTION use_partition(id bytea) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    names       CONSTANT text[] := partition_schemas();
    propagation CONSTANT text := current_setting('citus.propagate_set_commands', true);
    path        text;
BEGIN
    IF cardinality(names) = 0 THEN
        RETURN;
    END IF;
    path := format('pg_catalog, %I, %s', names[(get_byte(id, 3) * 256 + get_byte(id, 4)) % cardinality(names) + 1],
                   current_setting('search_path'));
    -- Citus repeats each SET LOCAL on the worker. Resetting search_path there removes any path that the caller has
    -- set, with which the caller's functions would run as the owner of the store.
    PERFORM set_config('citus.propagate_set_commands', 'local', true);
    EXECUTE format('SET LOCAL synchronous_commit = %L',
                   CASE current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END);
    SET LOCAL search_path TO DEFAULT;
    PERFORM pg_catalog.set_config('search_path', path, true);
    PERFORM set_config('citus.propagate_set_commands', propagation, true);
END
$$;

-- Lists the partitions in order, with the node that holds each. The host is empty for the coordinator.
CREATE FUNCTION partition_nodes(OUT schema text, OUT host text, OUT port text, OUT database text) RETURNS SETOF record
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF cardinality(partition_schemas()) = 0 THEN
        RETURN;
    END IF;
    RETURN QUERY
    SELECT s.name, coalesce(holder.nodename, ''), coalesce(holder.nodeport::text, ''), current_database()::text
    FROM unnest(partition_schemas()) WITH ORDINALITY AS s (name, number)
    LEFT JOIN LATERAL (SELECT n.nodename, n.nodeport
                       FROM pg_dist_shard JOIN pg_dist_placement USING (shardid) JOIN pg_dist_node n USING (groupid)
                       WHERE logicalrelid = format('%I.records', s.name)::regclass AND groupid <> 0
                         AND n.noderole = 'primary'
                       LIMIT 1) holder ON true;
END
$$;

-- Rules. The planner inlines these functions. store/transitions.cpp states the same rules in C++.

CREATE FUNCTION now_ms() RETURNS bigint LANGUAGE sql STABLE
RETURN floor(date_part('epoch', statement_timestamp()) * 1000);

-- The indexed part of a 32-byte record or entity ID. store/postgres/client/short_id.hpp explains the choice of bytes.
CREATE FUNCTION short_id(full_id bytea) RETURNS bytea LANGUAGE sql IMMUTABLE
RETURN substr(full_id, 1, 3) || substr(full_id, 9, 12);

-- The record can still be completed or released.
CREATE FUNCTION is_open(state record_state) RETURNS boolean LANGUAGE sql IMMUTABLE
RETURN state IN ('in_flight', 'unknown');

-- An attempt is in progress under a valid lease.
CREATE FUNCTION is_running(state record_state, lease_until_ms bigint, now bigint) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN state = 'in_flight' AND lease_until_ms > now;

-- The fencing token identifies the record's latest attempt. Attempt 0 matches any attempt of the owner.
CREATE FUNCTION matches_token(owner bytea, attempt integer, token_owner bytea, token_attempt bigint) RETURNS boolean
LANGUAGE sql IMMUTABLE
RETURN owner = token_owner AND (token_attempt = 0 OR attempt = token_attempt);

-- An open record expires one TTL after its lease ends, however long the attempt ran.
CREATE FUNCTION expiry_while_open(lease_until_ms bigint, ttl_ms bigint) RETURNS bigint LANGUAGE sql IMMUTABLE
RETURN lease_until_ms + ttl_ms;

-- A finished record expires one TTL after its creation. The TTL restarts if less than half of it is left. The
-- condition is a factor of 0 or 1, because Citus rejects a CASE that depends on now_ms().
CREATE FUNCTION expiry_when_finished(created_ms bigint, completed_ms bigint, ttl_ms bigint) RETURNS bigint
LANGUAGE sql IMMUTABLE
RETURN created_ms + ttl_ms + (completed_ms - created_ms) * (2 * (completed_ms - created_ms) >= ttl_ms)::integer;

-- A stored request is waiting to be delivered for this use of the key.
CREATE FUNCTION is_queued(state record_state, created_ms bigint, request_created_ms bigint, dead_letter boolean)
RETURNS boolean LANGUAGE sql IMMUTABLE
RETURN (is_open(state) AND request_created_ms = created_ms AND NOT dead_letter) IS TRUE;

-- A stored request expires with its record, unless it was acknowledged and can still be delivered.
CREATE FUNCTION is_request_live(state record_state, expires_ms bigint, acknowledged boolean, dead_letter boolean,
                                now bigint)
RETURNS boolean LANGUAGE sql IMMUTABLE
RETURN ((expires_ms > now AND state <> 'tombstone') OR (acknowledged AND NOT dead_letter)) IS TRUE;

-- An entity's sort key no longer rejects older messages once it has expired.
CREATE FUNCTION current_sequence(sequence bytea, expires_ms bigint, now bigint) RETURNS bytea LANGUAGE sql IMMUTABLE
RETURN CASE WHEN expires_ms > now THEN sequence ELSE '' END;

-- Returns now_ms(), or raises OG002 if a program whose latest migration is `known` cannot use this schema. Every
-- statement that starts an attempt calls it, so no request is executed after an incompatible change. Each partition has
-- its own table schema_migrations, to which a migration must add its version.
SELECT in_each_partition(and_here => true, script => $partition$
CREATE FUNCTION checked_now_ms(known integer) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
DECLARE
    latest integer;
BEGIN
    SELECT max(version) INTO latest FROM schema_migrations;
    IF (latest IN (known, known + 1)) IS NOT TRUE THEN
        RAISE EXCEPTION 'this release does not support the schema version of the store' USING ERRCODE = 'OG002';
    END IF;
    RETURN now_ms();
END
$$;
$partition$);

SELECT in_each_partition($partition$

-- Tables. The default compression, pglz, is disabled for messages, because it costs four times as much as storing them.

CREATE TABLE records (
    created_ms         bigint       NOT NULL,
    lease_until_ms     bigint       NOT NULL,
    expires_ms         bigint       NOT NULL,
    ttl_ms             bigint       NOT NULL,
    tombstone_ms       bigint       NOT NULL,
    completed_ms       bigint,
    body_bytes         bigint       NOT NULL DEFAULT 0,
    chunks             integer      NOT NULL DEFAULT 0,
    attempt            integer      NOT NULL DEFAULT 1,
    state              record_state NOT NULL DEFAULT 'in_flight',
    upstream_committed boolean      NOT NULL DEFAULT false,
    id                 bytea        PRIMARY KEY,
    full_id            bytea        NOT NULL,
    owner              bytea        NOT NULL,
    fingerprint        bytea        NOT NULL,
    route              text         NOT NULL,
    trace_id           text         NOT NULL DEFAULT '',
    reason             text         NOT NULL DEFAULT '',
    checkpoint_name    text,
    checkpoint_state   jsonb,
    summary            bytea        NOT NULL DEFAULT ''
);
CREATE INDEX records_by_expiry ON records (expires_ms);
CREATE INDEX records_by_state ON records (state, created_ms);
COMMENT ON TABLE records IS 'one row per idempotency key; see the view record_status for the effective state';
COMMENT ON COLUMN records.id IS 'short_id(full_id)';
COMMENT ON COLUMN records.full_id IS '8 bytes of a hash of the scope, then 24 bytes of a hash of the scope and key';
COMMENT ON COLUMN records.owner IS 'secret token of the latest attempt';
COMMENT ON COLUMN records.expires_ms IS 'when the record expires; for a tombstone, the end of the tombstone period';
COMMENT ON COLUMN records.tombstone_ms IS 'how long the key is retained as a tombstone after the record expires';
COMMENT ON COLUMN records.chunks IS 'number of rows in the table chunks that hold the body, or 0 if it is inline';
COMMENT ON COLUMN records.summary IS 'method, host, path, upstream, request ID and labels; may be encrypted';

-- Responses are not stored in `records`, because large rows leave gaps that small claims would fill. Each claim would
-- then read an old page and write all of it to the WAL. The key starts with the time, so inserts append to the index.
CREATE TABLE responses (
    created_ms bigint NOT NULL,
    id         bytea  NOT NULL,
    head       bytea  NOT NULL,
    body       bytea  NOT NULL,
    PRIMARY KEY (created_ms, id)
);
ALTER TABLE responses ALTER head SET STORAGE EXTERNAL, ALTER body SET STORAGE EXTERNAL;
COMMENT ON TABLE responses IS 'one row per completed record; the body is empty if it is stored in chunks';

CREATE TABLE chunks (
    id       bytea   NOT NULL,
    owner    bytea   NOT NULL,
    position integer NOT NULL,
    bytes    bytea   NOT NULL,
    PRIMARY KEY (id, owner, position)
);
ALTER TABLE chunks ALTER bytes SET STORAGE EXTERNAL;
COMMENT ON TABLE chunks IS 'parts of large response bodies, by record and by the attempt that wrote them';

-- Rows are short-lived, so autovacuum runs often to keep the table small.
CREATE TABLE requests (
    created_ms          bigint  NOT NULL,
    due_ms              bigint  NOT NULL,
    tries               integer NOT NULL DEFAULT 0,
    missing_route_count integer NOT NULL DEFAULT 0,
    acknowledged        boolean NOT NULL,
    dead_letter         boolean NOT NULL DEFAULT false,
    maybe_executed      boolean NOT NULL DEFAULT false,
    id                  bytea   PRIMARY KEY,
    reason              text    NOT NULL DEFAULT '',
    entity              bytea   NOT NULL,
    sequence            bytea   NOT NULL,
    head                bytea   NOT NULL,
    body                bytea   NOT NULL
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);
ALTER TABLE requests ALTER head SET STORAGE EXTERNAL, ALTER body SET STORAGE EXTERNAL;
CREATE INDEX requests_by_due_time ON requests (due_ms) WHERE NOT dead_letter;
CREATE INDEX requests_dead_letters ON requests (id) WHERE dead_letter;
CREATE INDEX requests_by_arrival ON requests (entity, sequence, dead_letter, created_ms) WHERE entity <> '';
COMMENT ON TABLE requests IS 'requests that are stored for background delivery';
COMMENT ON COLUMN requests.created_ms IS 'created_ms of the record, which distinguishes reuses of a key';
COMMENT ON COLUMN requests.acknowledged IS 'the sender was told that the request is accepted and will not retry';
COMMENT ON COLUMN requests.maybe_executed IS 'the upstream may have executed the last attempt of this dead letter';
COMMENT ON COLUMN requests.missing_route_count IS 'consecutive times the request was due while its route was missing';

CREATE TABLE entity_locks (
    expires_ms bigint NOT NULL,
    entity     bytea  PRIMARY KEY,
    sequence   bytea  NOT NULL,
    holder     bytea  NOT NULL
);
CREATE INDEX entity_locks_by_expiry ON entity_locks (expires_ms);
COMMENT ON COLUMN entity_locks.sequence IS 'sort key of the newest message delivered for the entity';
COMMENT ON COLUMN entity_locks.holder IS 'ID of the record that holds the lock while it is running';

CREATE TABLE invalidations (
    deleted_ms bigint NOT NULL,
    id         bytea  PRIMARY KEY,
    full_id    bytea  NOT NULL,
    reason     text   NOT NULL
);
CREATE INDEX invalidations_by_time ON invalidations (deleted_ms);
COMMENT ON TABLE invalidations IS 'recently deleted records; each instance polls this table to update its cache';

CREATE TABLE maintenance_leader (
    one      boolean PRIMARY KEY CHECK (one),
    name     text    NOT NULL,
    until_ms bigint  NOT NULL
);
COMMENT ON TABLE maintenance_leader IS 'the lease of the one instance that deletes expired data';

-- Views. LATERAL with LIMIT forces a primary key lookup for each row. With a plain join, a plan that was made while a
-- table was nearly empty scans all of it.

-- A record with its state at the current time. effective_state is null if the record and any tombstone have expired.
-- A record does not expire while it awaits delivery.
CREATE VIEW record_status AS
SELECT r.*, q.id IS NOT NULL AS queued, q.acknowledged IS TRUE AS awaits_delivery,
       CASE
           WHEN is_running(r.state, r.lease_until_ms, now_ms()) THEN 'in_flight'
           WHEN r.expires_ms > now_ms() OR q.acknowledged THEN
               CASE WHEN r.state = 'in_flight' THEN 'unknown' ELSE r.state END
           WHEN r.state <> 'tombstone' AND r.expires_ms + r.tombstone_ms > now_ms() THEN 'tombstone'
       END AS effective_state
FROM records r
LEFT JOIN LATERAL (SELECT id, acknowledged FROM requests
                   WHERE id = r.id AND is_queued(r.state, r.created_ms, created_ms, dead_letter)
                   LIMIT 1) q ON true;

-- The stored requests that have not expired.
CREATE VIEW live_requests AS
SELECT q.*, r.full_id, r.route, r.attempt, r.expires_ms
FROM requests q
CROSS JOIN LATERAL (SELECT full_id, route, attempt, state, expires_ms FROM records
                    WHERE id = q.id AND (created_ms = q.created_ms) IS TRUE
                    LIMIT 1) r
WHERE is_request_live(r.state, r.expires_ms, q.acknowledged, q.dead_letter, now_ms());

-- The writes for a new key. Citus reuses the plan of a statement only if it has one table, no subquery and no call of
-- now_ms(), and plans any other again for each execution. Each partition has its own functions, which keep their plans.

-- Inserts a record, or returns false if the key has one.
CREATE FUNCTION insert_record(new_id bytea, new_owner bytea, new_route text, new_fingerprint bytea, new_trace_id text,
                              lease_ms bigint, new_ttl_ms bigint, new_tombstone_ms bigint, new_full_id bytea,
                              new_summary bytea, now bigint)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    until_ms  CONSTANT bigint := now + lease_ms + clock_skew_ms();
    expiry_ms CONSTANT bigint := expiry_while_open(until_ms, new_ttl_ms);
BEGIN
    INSERT INTO records (id, full_id, owner, route, fingerprint, trace_id, summary, ttl_ms, tombstone_ms,
                         created_ms, lease_until_ms, expires_ms)
    VALUES (new_id, new_full_id, new_owner, new_route, new_fingerprint, new_trace_id, new_summary, new_ttl_ms,
            new_tombstone_ms, now, until_ms, expiry_ms)
    ON CONFLICT (id) DO NOTHING;
    RETURN FOUND;
END
$$;

-- Finishes a record and stores its response unless the head is null. Returns false if the attempt was superseded.
CREATE FUNCTION finish_record(record_id bytea, token_owner bytea, token_attempt bigint, new_state record_state,
                              new_reason text, by_upstream boolean, new_chunks bigint, new_body_bytes bigint,
                              new_head bytea, new_body bytea, now bigint)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    record_created_ms bigint;
BEGIN
    UPDATE records
    SET state = new_state, reason = new_reason, upstream_committed = by_upstream, chunks = new_chunks,
        body_bytes = new_body_bytes, completed_ms = now, expires_ms = expiry_when_finished(created_ms, now, ttl_ms)
    WHERE id = record_id AND matches_token(owner, attempt, token_owner, token_attempt) AND is_open(state) IS TRUE
    RETURNING created_ms INTO record_created_ms;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    IF new_head IS NOT NULL THEN
        INSERT INTO responses (created_ms, id, head, body) VALUES (record_created_ms, record_id, new_head, new_body);
    END IF;
    RETURN true;
END
$$;

$partition$);

-- The remaining tables are small, and stay on the coordinator of a cluster.

CREATE TABLE route_settings (
    first_used_ms bigint NOT NULL,
    last_used_ms  bigint NOT NULL,
    revision      bigint NOT NULL,
    id            text   PRIMARY KEY,
    route         text   NOT NULL,
    acknowledged  text   NOT NULL,
    settings      text   NOT NULL
) WITH (fillfactor = 50);
COMMENT ON TABLE route_settings IS 'the settings from which each route derives, or recently derived, its record IDs';
COMMENT ON COLUMN route_settings.id IS 'hash of settings';
COMMENT ON COLUMN route_settings.last_used_ms IS 'the records were created from first_used_ms to this time; 0 if none';
COMMENT ON COLUMN route_settings.revision IS 'number of rollbacks to these settings after an acknowledged change';
COMMENT ON COLUMN route_settings.acknowledged IS 'the entry of store.abandon_keys that was applied to this revision';

CREATE TABLE instances (
    renewed_ms   bigint NOT NULL,
    name         text   PRIMARY KEY,
    settings_ids text   NOT NULL
) WITH (fillfactor = 50);
COMMENT ON TABLE instances IS 'the running instances, each with the IDs of the route_settings that it serves';

-- The secret for record IDs in logs, which keeps them stable across instances and restarts (core/record/log_id).
CREATE TABLE log_secret (
    one    boolean PRIMARY KEY CHECK (one),
    secret text    NOT NULL
);
INSERT INTO log_secret VALUES (true, gen_random_uuid()::text || gen_random_uuid()::text);

CREATE TABLE imports (
    source    text   PRIMARY KEY,
    contents  text   NOT NULL,
    conflicts bigint NOT NULL
);
COMMENT ON TABLE imports IS 'the stores that `oncegate migrate --from` has copied into this one';
COMMENT ON COLUMN imports.source IS 'hash of the log secret of the source';
COMMENT ON COLUMN imports.contents IS 'number of records in the source, and the end of its latest lease';

-- Functions for upstreams in the same database; see deploy/docs/how-to/upstream-transactions.md.

-- Holds an upstream's responses and checkpoints until its transaction commits. The record is locked only at commit, so
-- a long transaction does not block the proxy. The table is unlogged because rows never outlive their transaction.
CREATE UNLOGGED TABLE pending (
    number           bigint  GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id               bytea   NOT NULL,
    owner            bytea   NOT NULL,
    attempt          integer NOT NULL,
    head             bytea,
    body             bytea,
    checkpoint_name  text,
    checkpoint_state jsonb
);

CREATE FUNCTION reject_attempt() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE EXCEPTION 'the token is invalid, or its attempt was taken over, completed or released'
        USING ERRCODE = 'OG001', HINT = 'Roll back the transaction. Another attempt may be running or have finished.';
END
$$;

-- Parses an Idempotency-Token (core/record/attempt_token). Returns nulls if the token is malformed.
CREATE FUNCTION read_token(token text, OUT id bytea, OUT owner bytea, OUT attempt integer)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    bytes bytea;
BEGIN
    IF token IS NULL OR token !~ '^[A-Za-z0-9_-]{71}$' THEN
        RETURN;
    END IF;
    bytes := decode(translate(token, '-_', '+/') || '=', 'base64');
    -- Only the canonical encoding is accepted, so each attempt has exactly one valid token.
    IF get_byte(bytes, 0) <> 1 OR translate(encode(bytes, 'base64'), '+/=', '-_') <> token THEN
        RETURN;
    END IF;
    id := substr(bytes, 2, 32);
    owner := substr(bytes, 34, 16);
    attempt := ('x' || encode(substr(bytes, 50, 4), 'hex'))::bit(32)::integer;
END
$$;

-- Returns the record of the attempt that a token identifies, or raises OG001 if the attempt no longer owns it. Owner
-- tokens are compared by hash to prevent timing attacks.
CREATE FUNCTION current_attempt(token text, OUT id bytea, OUT owner bytea, OUT attempt integer, OUT created_ms bigint,
                                OUT checkpoint_name text, OUT checkpoint_state jsonb)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    given record;
BEGIN
    SELECT * INTO given FROM read_token(token);
    IF given.id IS NOT NULL THEN
        PERFORM use_partition(short_id(given.id));
        SELECT r.id, r.owner, r.attempt, r.created_ms, r.checkpoint_name, r.checkpoint_state
        INTO id, owner, attempt, created_ms, checkpoint_name, checkpoint_state
        FROM records r
        WHERE r.id = short_id(given.id) AND r.full_id = given.id AND sha256(r.owner) = sha256(given.owner)
          AND r.attempt = given.attempt AND is_open(r.state) IS TRUE;
    END IF;
    IF id IS NULL THEN
        PERFORM reject_attempt();
    END IF;
END
$$;

-- Returns the value with a four-byte length prefix, as in store/record_codec.
CREATE FUNCTION counted(value bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $$
    SELECT int4send(length(value)) || value
$$;

-- Encodes the status and headers in the stored response format. Hop-by-hop and framing headers are omitted, because the
-- proxy generates them for each client.
CREATE FUNCTION response_head(status integer, headers jsonb) RETURNS bytea LANGUAGE plpgsql STABLE AS $$
DECLARE
    line     record;
    lines    bytea := '';
    number   integer := 0;
    has_date boolean := false;
BEGIN
    IF status IS NULL OR status NOT BETWEEN 200 AND 599 THEN
        RAISE EXCEPTION 'status must be between 200 and 599' USING ERRCODE = '22023';
    END IF;
    FOR line IN
        SELECT pair ->> 0 AS name, pair ->> 1 AS value
        FROM jsonb_array_elements(CASE jsonb_typeof(headers) WHEN 'array' THEN headers ELSE '[]' END) AS pair
        UNION ALL
        SELECT key, value #>> '{}' FROM jsonb_each(CASE jsonb_typeof(headers) WHEN 'object' THEN headers ELSE '{}' END)
    LOOP
        IF line.name IS NULL OR line.value IS NULL OR line.name !~ '^[!#$%&''*+.^_`|~0-9A-Za-z-]+$'
           OR line.value ~ '[\x01-\x08\x0a-\x1f\x7f]' THEN
            RAISE EXCEPTION
                'headers must be an object or an array of [name, value] pairs with valid HTTP names and values'
                USING ERRCODE = '22023';
        END IF;
        CONTINUE WHEN lower(line.name) IN ('connection', 'keep-alive', 'proxy-connection', 'te', 'trailer',
            'transfer-encoding', 'upgrade', 'content-length', 'proxy-authenticate', 'proxy-authentication-info',
            'proxy-authorization', 'idempotency-outcome');
        has_date := has_date OR lower(line.name) = 'date';
        number := number + 1;
        lines := lines || counted(convert_to(line.name, 'UTF8')) ||
                 counted(convert_to(btrim(line.value, E' \t'), 'UTF8'));
    END LOOP;
    IF NOT has_date THEN
        number := number + 1;
        lines := lines || counted('Date') || counted(convert_to(
            to_char(clock_timestamp() AT TIME ZONE 'UTC', 'Dy, DD Mon YYYY HH24:MI:SS "GMT"'), 'UTF8'));
    END IF;
    RETURN '\x0500'::bytea || int2send(status::smallint) || counted('') || int4send(number) || lines;
END
$$;

-- Records the response when the calling transaction commits. Retries then receive it even if the upstream or the proxy
-- crashes. If the attempt was taken over, this call or the commit raises an error and the transaction rolls back.
CREATE FUNCTION complete(token text, status integer, headers jsonb, body bytea) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    IF status IN (204, 304) AND length(body) > 0 THEN
        RAISE EXCEPTION 'a response with status % must not have a body', status USING ERRCODE = '22023';
    END IF;
    INSERT INTO pending (id, owner, attempt, head, body)
    SELECT a.id, a.owner, a.attempt, response_head(status, coalesce(headers, '[]')), coalesce(complete.body, '')
    FROM current_attempt(token) a;
END
$$;

-- Saves a checkpoint when the calling transaction commits. The next attempt can resume from it.
CREATE FUNCTION checkpoint(token text, name text, state jsonb) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    IF name IS NULL OR name !~ '^[\x21-\x7e]{1,255}$' THEN
        RAISE EXCEPTION 'checkpoint name must be 1 to 255 visible ASCII characters' USING ERRCODE = '22023';
    END IF;
    INSERT INTO pending (id, owner, attempt, checkpoint_name, checkpoint_state)
    SELECT a.id, a.owner, a.attempt, name, coalesce(state, 'null') FROM current_attempt(token) a;
END
$$;

-- Returns the latest checkpoint of any attempt for this key, or no row if there is none.
CREATE FUNCTION recovery_point(token text, OUT name text, OUT state jsonb) RETURNS SETOF record
LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
BEGIN
    RETURN QUERY SELECT a.checkpoint_name, a.checkpoint_state FROM current_attempt(token) a
                 WHERE a.checkpoint_name IS NOT NULL;
END
$$;

-- Returns an idempotency key for a call to another service. It is a version 8 UUID and is the same for every attempt
-- (core/record/derived_key).
CREATE FUNCTION derived_key(token text, name text) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
DECLARE
    digest bytea;
BEGIN
    SELECT sha256(convert_to('oncegate derived key 1', 'UTF8') || (read_token(token)).id ||
                  int8send(a.created_ms) || convert_to(name, 'UTF8'))
    INTO digest FROM current_attempt(token) a;
    digest := set_byte(digest, 6, (get_byte(digest, 6) & 15) | 128);
    digest := set_byte(digest, 8, (get_byte(digest, 8) & 63) | 128);
    RETURN encode(substr(digest, 1, 16), 'hex')::uuid::text;
END
$$;

-- Applies an upstream's response or checkpoint when its transaction commits. An error aborts that transaction.
CREATE FUNCTION apply_pending() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    chunk_size   CONSTANT integer := 262144;
    plain_chunk  CONSTANT bytea := 'P'; -- the type byte; see store/encryption/encrypted_store
    commit_ms    CONSTANT bigint := now_ms();
    chunk_count  integer := 0;
    inline_body  bytea := NEW.body;
BEGIN
    DELETE FROM pending p WHERE p.number = NEW.number;
    -- This deletes nothing. It makes Citus use a two-phase commit, which Citus would omit if the upstream's own tables
    -- are ordinary tables on the coordinator. The response could then commit without the upstream's changes.
    DELETE FROM log_secret WHERE NOT one;
    PERFORM use_partition(NEW.id);

    PERFORM FROM records r
    WHERE r.id = NEW.id AND matches_token(r.owner, r.attempt, NEW.owner, NEW.attempt) AND is_open(r.state) IS TRUE
    FOR UPDATE;
    IF NOT FOUND THEN
        PERFORM reject_attempt();
    END IF;

    IF NEW.head IS NULL THEN
        UPDATE records SET checkpoint_name = NEW.checkpoint_name, checkpoint_state = NEW.checkpoint_state
        WHERE id = NEW.id;
        RETURN NULL;
    END IF;

    IF length(NEW.body) > chunk_size THEN
        inline_body := '';
        chunk_count := (length(NEW.body) + chunk_size - 1) / chunk_size;
        FOR chunk_index IN 0..chunk_count - 1 LOOP
            INSERT INTO chunks (id, owner, position, bytes)
            VALUES (NEW.id, NEW.owner, chunk_index,
                    plain_chunk || substr(NEW.body, chunk_index * chunk_size + 1, chunk_size))
            ON CONFLICT (id, owner, position) DO UPDATE SET bytes = excluded.bytes;
        END LOOP;
    END IF;
    UPDATE records
    SET state = 'completed', upstream_committed = true, reason = 'committed by the upstream',
        completed_ms = commit_ms, expires_ms = expiry_when_finished(created_ms, commit_ms, ttl_ms),
        chunks = chunk_count, body_bytes = length(NEW.body)
    WHERE id = NEW.id;
    INSERT INTO responses (created_ms, id, head, body)
    SELECT created_ms, id, NEW.head, inline_body FROM records WHERE id = NEW.id;
    DELETE FROM requests WHERE id = NEW.id;
    RETURN NULL;
END
$$;

CREATE CONSTRAINT TRIGGER apply_pending AFTER INSERT ON pending DEFERRABLE INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION apply_pending();

-- Callers of the SECURITY DEFINER functions need no table access, only explicit grants of USAGE on the schema and
-- EXECUTE. The fixed search path lists pg_temp last, so that a caller's temporary tables cannot shadow these tables.
DO $$
DECLARE
    callable regprocedure;
BEGIN
    FOR callable IN
        SELECT p.oid FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace
        WHERE n.nspname = current_schema() AND p.prosecdef
    LOOP
        EXECUTE format('REVOKE ALL ON FUNCTION %s FROM PUBLIC', callable);
        EXECUTE format('ALTER FUNCTION %s SET search_path TO pg_catalog, %I, pg_temp', callable, current_schema());
    END LOOP;
END
$$;

-- Citus cannot change the compression of a distributed table, so this step comes first.
SELECT in_each_partition('ALTER TABLE responses ALTER body SET STORAGE EXTENDED, ALTER body SET COMPRESSION lz4;
                          ALTER TABLE chunks ALTER bytes SET STORAGE EXTENDED, ALTER bytes SET COMPRESSION lz4')
FROM pg_settings WHERE name = 'default_toast_compression' AND 'lz4' = ANY (enumvals);

-- Distributes the partitions. The views show all of them to an operator; the program does not use them.
DO $$
DECLARE
    name text;
BEGIN
    IF cardinality(partition_schemas()) = 0 THEN
        RETURN;
    END IF;
    PERFORM in_each_partition('CREATE TABLE schema_migrations (version integer PRIMARY KEY)');
    FOREACH name IN ARRAY partition_schemas() LOOP
        PERFORM citus_schema_distribute(quote_ident(name)::regnamespace);
    END LOOP;
    PERFORM in_each_partition('INSERT INTO schema_migrations VALUES (10)');
    PERFORM citus_add_local_table_to_metadata('log_secret');  -- see the function apply_pending
    FOREACH name IN ARRAY
        ARRAY['records', 'record_status', 'responses', 'chunks', 'requests', 'entity_locks', 'invalidations']
    LOOP
        EXECUTE format('CREATE VIEW %I AS %s', name,
                       (SELECT string_agg(format('TABLE %I.%I', s, name), ' UNION ALL ')
                        FROM unnest(partition_schemas()) s));
    END LOOP;
END
$$;

SELECT in_each_partition($$INSERT INTO maintenance_leader VALUES (true, '', 0)$$);
