-- Adds stored requests (`completer`, `delivery: async`), entity locks for ordered delivery, and checkpoints. Also adds
-- the functions that let an upstream in the same database record its response in its own transaction (see
-- deploy/docs/how-to/upstream-transactions.md).

-- Rows are short-lived, so autovacuum runs often to keep the table small.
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
    body       bytea       NOT NULL
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 1000);
CREATE INDEX requests_due ON requests (due_at);
ALTER TABLE requests ALTER COLUMN head SET STORAGE EXTERNAL, ALTER COLUMN body SET STORAGE EXTERNAL;
COMMENT ON TABLE requests IS 'stored requests; each one expires with its record';
COMMENT ON COLUMN requests.created_at IS 'created_at of the record that the request belongs to';
COMMENT ON COLUMN requests.due_at IS 'time of the next delivery attempt; for a dead letter, when the reaper checks it';

CREATE TABLE turns (
    entity     bytea       NOT NULL PRIMARY KEY,
    sequence   bytea       NOT NULL,
    holder     bytea       NOT NULL,
    expires_at timestamptz NOT NULL
);
CREATE INDEX turns_expiry ON turns (expires_at);
COMMENT ON COLUMN turns.sequence IS 'sort key of the newest message delivered for the entity';
COMMENT ON COLUMN turns.holder IS 'ID of the record that holds the entity lock while it is in flight';

CREATE TABLE checkpoints (
    id         bytea       NOT NULL PRIMARY KEY,
    created_at timestamptz NOT NULL,
    expires_at timestamptz NOT NULL,
    name       text        NOT NULL,
    state      jsonb       NOT NULL
);
CREATE INDEX checkpoints_expiry ON checkpoints (expires_at);
COMMENT ON COLUMN checkpoints.expires_at IS 'when the reaper checks whether the record has expired';

-- Holds an upstream's responses and checkpoints until its transaction commits. The record is locked only at commit, so
-- a long transaction does not block the proxy. The table is unlogged because rows never outlive their transaction.
CREATE UNLOGGED TABLE pending (
    number  bigint  GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id      bytea   NOT NULL,
    owner   bytea   NOT NULL,
    attempt integer NOT NULL,
    head    bytea,
    body    bytea,
    name    text,
    state   jsonb
);

CREATE FUNCTION refuse_attempt() RETURNS void LANGUAGE plpgsql AS $refuse$
BEGIN
    RAISE EXCEPTION 'the token is invalid, or its attempt was taken over, completed or released'
        USING ERRCODE = 'OG001', HINT = 'Roll back the transaction. Another attempt may be running or have finished.';
END
$refuse$;

-- Parses an Idempotency-Token (core/record/attempt_token). Returns nulls if the token is malformed.
CREATE FUNCTION read_token(token text, OUT id bytea, OUT owner bytea, OUT attempt integer) LANGUAGE plpgsql IMMUTABLE AS $read$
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
$read$;

-- Returns the attempt that a token identifies, or raises OG001 if it no longer owns the record. Owner tokens are
-- compared by hash to prevent timing attacks.
CREATE FUNCTION standing_attempt(token text, OUT id bytea, OUT owner bytea, OUT attempt integer, OUT created_at timestamptz)
LANGUAGE plpgsql STABLE AS $standing$
BEGIN
    SELECT r.id, r.owner, r.attempt, r.created_at INTO id, owner, attempt, created_at
    FROM read_token(token) t JOIN records r ON r.id = t.id
    WHERE sha256(r.owner) = sha256(t.owner) AND r.attempt = t.attempt AND r.state IN (0, 1);
    IF NOT FOUND THEN
        PERFORM refuse_attempt();
    END IF;
END
$standing$;

-- Returns the value with a four-byte length prefix, as in store/record_codec.
CREATE FUNCTION counted(value bytea) RETURNS bytea LANGUAGE sql IMMUTABLE AS $counted$
    SELECT int4send(length(value)) || value
$counted$;

-- Encodes the status and headers in the stored response format. Hop-by-hop and framing headers are omitted, because the
-- proxy generates them for each client.
CREATE FUNCTION response_head(status integer, headers jsonb) RETURNS bytea LANGUAGE plpgsql STABLE AS $head$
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
            RAISE EXCEPTION 'headers must be an object or an array of [name, value] pairs with valid HTTP names and values'
                USING ERRCODE = '22023';
        END IF;
        CONTINUE WHEN lower(line.name) IN ('connection', 'keep-alive', 'proxy-connection', 'te', 'trailer',
            'transfer-encoding', 'upgrade', 'content-length', 'proxy-authenticate', 'proxy-authentication-info',
            'proxy-authorization', 'idempotency-outcome');
        has_date := has_date OR lower(line.name) = 'date';
        number := number + 1;
        lines := lines || counted(convert_to(line.name, 'UTF8')) || counted(convert_to(btrim(line.value, E' \t'), 'UTF8'));
    END LOOP;
    IF NOT has_date THEN
        number := number + 1;
        lines := lines || counted('Date') ||
                 counted(convert_to(to_char(clock_timestamp() AT TIME ZONE 'UTC', 'Dy, DD Mon YYYY HH24:MI:SS "GMT"'), 'UTF8'));
    END IF;
    RETURN '\x01'::bytea || int2send(status::smallint) || counted('') || int4send(number) || lines;
END
$head$;

-- Records the response when the calling transaction commits. Retries then receive it even if the upstream or the proxy
-- crashes. If the attempt was taken over, this call or the commit raises an error and the transaction rolls back.
CREATE FUNCTION complete(token text, status integer, headers jsonb, body bytea) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $complete$
BEGIN
    IF status IN (204, 304) AND length(body) > 0 THEN
        RAISE EXCEPTION 'a response with status % must not have a body', status USING ERRCODE = '22023';
    END IF;
    INSERT INTO pending (id, owner, attempt, head, body)
    SELECT a.id, a.owner, a.attempt, response_head(status, coalesce(headers, '[]')), coalesce(complete.body, '')
    FROM standing_attempt(token) a;
END
$complete$;

-- Saves a checkpoint when the calling transaction commits. The next attempt can resume from it.
CREATE FUNCTION checkpoint(token text, name text, state jsonb) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $checkpoint$
BEGIN
    IF name IS NULL OR name !~ '^[\x21-\x7e]{1,255}$' THEN
        RAISE EXCEPTION 'checkpoint name must be 1 to 255 visible ASCII characters' USING ERRCODE = '22023';
    END IF;
    INSERT INTO pending (id, owner, attempt, name, state)
    SELECT a.id, a.owner, a.attempt, checkpoint.name, coalesce(checkpoint.state, 'null') FROM standing_attempt(token) a;
END
$checkpoint$;

-- Returns the latest checkpoint of any attempt for this key, or no row if there is none.
CREATE FUNCTION recovery_point(token text, OUT name text, OUT state jsonb) RETURNS SETOF record
LANGUAGE plpgsql STABLE SECURITY DEFINER AS $point$
BEGIN
    RETURN QUERY SELECT c.name, c.state FROM standing_attempt(token) a
                 JOIN checkpoints c ON c.id = a.id AND c.created_at = a.created_at;
END
$point$;

-- Returns an idempotency key for a call to another service. It is a version 8 UUID and is the same for every attempt
-- (core/record/derived_key).
CREATE FUNCTION derived_key(token text, name text) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER AS $derived$
DECLARE
    digest bytea;
BEGIN
    SELECT sha256(convert_to('oncegate derived key 1', 'UTF8') || a.id ||
                  int8send((extract(epoch FROM a.created_at) * 1000)::bigint) || convert_to(derived_key.name, 'UTF8'))
    INTO digest FROM standing_attempt(token) a;
    digest := set_byte(digest, 6, (get_byte(digest, 6) & 15) | 128);
    digest := set_byte(digest, 8, (get_byte(digest, 8) & 63) | 128);
    RETURN encode(substr(digest, 1, 16), 'hex')::uuid::text;
END
$derived$;

-- Applies an upstream's response or checkpoint when its transaction commits. An error aborts that transaction.
CREATE FUNCTION settle_pending() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $settle$
DECLARE
    chunk_size   CONSTANT integer := 262144;
    chunk_marker CONSTANT bytea := '\x006f6e63656761746520706965636520'; -- must match store/encryption/encrypted_store
    commit_time  CONSTANT timestamptz := date_trunc('milliseconds', clock_timestamp());
    current_slot smallint;
    record_slot  smallint;
    row          records_0%ROWTYPE;
    chunk_count  integer := 0;
    chunk_data   bytea;
BEGIN
    DELETE FROM pending p WHERE p.number = NEW.number;

    -- This lock prevents partition rotation until the transaction ends (002_generations).
    PERFORM FROM generations g WHERE g.number < 0 FOR KEY SHARE;
    SELECT g.slot INTO current_slot FROM generations g ORDER BY g.number DESC LIMIT 1;
    IF current_setting('transaction_isolation') NOT IN ('read committed', 'read uncommitted') THEN
        -- This fails if the snapshot is older than the last rotation. The caller must then retry.
        PERFORM FROM generations g WHERE g.slot = current_slot FOR SHARE;
    END IF;

    -- Maintenance can move the record to another partition between the two queries.
    FOR lookup_try IN 1..100 LOOP
        SELECT r.slot INTO record_slot FROM records r WHERE r.id = NEW.id;
        EXIT WHEN NOT FOUND;
        EXECUTE format('SELECT r.* FROM records_%s r WHERE r.id = $1 FOR UPDATE', record_slot) INTO row USING NEW.id;
        EXIT WHEN row.id IS NOT NULL;
    END LOOP;
    IF row.id IS NULL OR sha256(row.owner) <> sha256(NEW.owner) OR row.attempt <> NEW.attempt OR row.state NOT IN (0, 1) THEN
        PERFORM refuse_attempt();
    END IF;

    IF NEW.head IS NULL THEN
        INSERT INTO checkpoints AS c (id, created_at, expires_at, name, state)
        VALUES (NEW.id, row.created_at, commit_time + (row.expires_at - row.created_at), NEW.name, NEW.state)
        ON CONFLICT (id) DO UPDATE
        SET created_at = excluded.created_at, expires_at = excluded.expires_at, name = excluded.name, state = excluded.state;
        RETURN NULL;
    END IF;

    IF length(NEW.body) > chunk_size THEN
        chunk_count := (length(NEW.body) + chunk_size - 1) / chunk_size;
        FOR chunk_index IN 0..chunk_count - 1 LOOP
            chunk_data := substr(NEW.body, chunk_index * chunk_size + 1, chunk_size);
            IF substr(chunk_data, 1, length(chunk_marker)) = chunk_marker THEN
                chunk_data := chunk_marker || 'P' || chunk_data;
            END IF;
            INSERT INTO chunks AS c (id, owner, piece, bytes, due_at)
            VALUES (NEW.id, NEW.owner, chunk_index, chunk_data, row.expires_at)
            ON CONFLICT (id, owner, piece) DO UPDATE SET bytes = excluded.bytes;
        END LOOP;
    END IF;
    row.state := 2;
    row.completed_at := commit_time;
    row.reason := 'committed by the upstream';
    row.chunks := chunk_count;
    row.body_bytes := length(NEW.body);
    IF record_slot = current_slot THEN
        EXECUTE format('UPDATE records_%s r SET state = $2, completed_at = $3, reason = $4, chunks = $5, body_bytes = $6
                        WHERE r.id = $1', current_slot)
        USING row.id, row.state, row.completed_at, row.reason, row.chunks, row.body_bytes;
    ELSE
        EXECUTE format('DELETE FROM records_%s r WHERE r.id = $1', record_slot) USING row.id;
        EXECUTE format('INSERT INTO records_%s SELECT ($1).*', current_slot) USING row;
    END IF;
    EXECUTE format('INSERT INTO responses_%s (owner, id, head, body) VALUES ($1, $2, $3, $4)', current_slot)
    USING row.owner, row.id, NEW.head, CASE chunk_count WHEN 0 THEN NEW.body ELSE '' END;
    DELETE FROM requests q WHERE q.id = NEW.id;
    RETURN NULL;
END
$settle$;

CREATE CONSTRAINT TRIGGER settle_pending AFTER INSERT ON pending DEFERRABLE INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION settle_pending();

-- Callers of the SECURITY DEFINER functions need no table access, only explicit grants of USAGE on the schema and
-- EXECUTE. The fixed search path lists pg_temp last, so that a caller's temporary tables cannot shadow these tables.
DO $rights$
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
$rights$;
