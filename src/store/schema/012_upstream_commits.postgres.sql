-- Changes the functions for upstreams. They accept a commit that follows the HTTP response, and statuses up to 999, and
-- do not depend on the caller's settings. Replacing a function keeps its grants. Also adds compress_bodies().

-- Returns true if the attempt that owns a record may commit a response with this status. If the proxy has already
-- finished the record, the reason starts with the status of the HTTP response (idempotency/attempt).
CREATE FUNCTION accepts_commit(state record_state, reason text, status integer) RETURNS boolean LANGUAGE sql IMMUTABLE
RETURN is_open(state)
    OR (state <> 'tombstone' AND starts_with(reason, 'the upstream returned status ' || status::text));

CREATE OR REPLACE FUNCTION response_head(status integer, headers jsonb) RETURNS bytea LANGUAGE plpgsql STABLE AS $$
DECLARE
    line     record;
    lines    bytea := '';
    number   integer := 0;
    has_date boolean := false;
BEGIN
    IF status IS NULL OR status NOT BETWEEN 200 AND 999 THEN
        RAISE EXCEPTION 'status must be between 200 and 999' USING ERRCODE = '22023';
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

CREATE OR REPLACE FUNCTION complete(token text, status integer, headers jsonb, body bytea) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    given    record;
    stored   record;
    new_head CONSTANT bytea := response_head(status, coalesce(headers, '[]'));
BEGIN
    IF status IN (204, 304) AND length(body) > 0 THEN
        RAISE EXCEPTION 'a response with status % must not have a body', status USING ERRCODE = '22023';
    END IF;
    SELECT * INTO given FROM read_token(token);
    IF given.id IS NULL THEN
        PERFORM reject_attempt();
    END IF;
    PERFORM use_partition(short_id(given.id));
    -- Owner tokens are compared by hash to prevent timing attacks.
    SELECT r.id, r.state, r.reason INTO stored FROM records r
    WHERE r.id = short_id(given.id) AND r.full_id = given.id AND sha256(r.owner) = sha256(given.owner)
      AND r.attempt = given.attempt;
    IF accepts_commit(stored.state, stored.reason, status) IS NOT TRUE THEN
        PERFORM reject_attempt();
    END IF;
    INSERT INTO pending (id, owner, attempt, head, body)
    VALUES (stored.id, given.owner, given.attempt, new_head, coalesce(complete.body, ''));
END
$$;

CREATE OR REPLACE FUNCTION apply_pending() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    chunk_size   CONSTANT integer := 262144;
    plain_chunk  CONSTANT bytea := 'P'; -- the type byte; see store/encryption/encrypted_store
    commit_ms    CONSTANT bigint := now_ms();
    status       CONSTANT integer := get_byte(NEW.head, 2) * 256 + get_byte(NEW.head, 3);
    stored       record;
    chunk_count  integer := 0;
    inline_body  bytea := NEW.body;
BEGIN
    DELETE FROM pending p WHERE p.number = NEW.number;
    -- This deletes nothing. It makes Citus use a two-phase commit, which Citus would omit if the upstream's own tables
    -- are ordinary tables on the coordinator. The response could then commit without the upstream's changes.
    DELETE FROM log_secret WHERE NOT one;
    PERFORM use_partition(NEW.id);

    SELECT r.state, r.reason INTO stored FROM records r
    WHERE r.id = NEW.id AND matches_token(r.owner, r.attempt, NEW.owner, NEW.attempt)
    FOR UPDATE;
    IF NOT FOUND THEN
        PERFORM reject_attempt();
    END IF;

    IF NOT is_open(stored.state) THEN
        -- A checkpoint is obsolete if a response follows in this transaction. The trigger for that row decides.
        IF NEW.head IS NULL AND EXISTS (SELECT FROM pending p WHERE p.id = NEW.id AND p.head IS NOT NULL) THEN
            RETURN NULL;
        END IF;
        IF accepts_commit(stored.state, stored.reason, status) IS NOT TRUE THEN
            PERFORM reject_attempt();
        END IF;
        -- The recorded response remains, because a client may have it. The new reason rejects a second transaction.
        UPDATE records SET reason = 'committed after ' || reason WHERE id = NEW.id;
        RETURN NULL;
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

-- A session parses a function when it first calls it, and Citus sends values to a worker as text.
DO $$
DECLARE
    callable regprocedure;
BEGIN
    FOR callable IN
        SELECT p.oid FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace
        WHERE n.nspname = current_schema() AND p.prosecdef
    LOOP
        EXECUTE format('ALTER FUNCTION %s SET search_path TO pg_catalog, %I, pg_temp', callable, current_schema());
        EXECUTE format('ALTER FUNCTION %s SET standard_conforming_strings TO on', callable);
        EXECUTE format('ALTER FUNCTION %s SET bytea_output TO hex', callable);
    END LOOP;
END
$$;

-- Otherwise, session_replication_role = replica skips the trigger. The lock does not conflict with that of pg_dump.
ALTER TABLE pending ENABLE ALWAYS TRIGGER apply_pending;

-- Makes a store of an earlier version compress new response bodies with LZ4. No row is rewritten. Returns true if the
-- store compresses them, NULL if it cannot, and false if the caller lacks a lock or a privilege. The function runs after
-- each migration and start, so that a backup delays only this change.
CREATE FUNCTION compress_bodies() RETURNS boolean LANGUAGE plpgsql
SET search_path FROM CURRENT SET lock_timeout = '2s' AS $$
DECLARE
    responses CONSTANT regclass := concat_ws('.', quote_ident((partition_schemas())[1]), 'responses');
BEGIN
    IF EXISTS (SELECT FROM pg_attribute WHERE attrelid = responses AND attname = 'body' AND attcompression = 'l') THEN
        RETURN true;
    END IF;
    IF cardinality(partition_schemas()) > 0
       OR NOT EXISTS (SELECT FROM pg_settings WHERE name = 'default_toast_compression' AND 'lz4' = ANY (enumvals)) THEN
        RETURN NULL;
    END IF;
    IF NOT pg_has_role((SELECT relowner FROM pg_class WHERE oid = responses), 'USAGE') THEN
        RETURN false;
    END IF;
    -- This wait delays no request, and makes the server cancel an autovacuum. The wait of ALTER blocks all requests.
    LOCK responses, chunks IN SHARE UPDATE EXCLUSIVE MODE;
    SET LOCAL lock_timeout = '50ms';
    ALTER TABLE responses ALTER body SET STORAGE EXTENDED, ALTER body SET COMPRESSION lz4;
    ALTER TABLE chunks ALTER bytes SET STORAGE EXTENDED, ALTER bytes SET COMPRESSION lz4;
    RETURN true;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
    RETURN false;
END
$$;

-- On a single server, the migration itself adds this row.
SELECT in_each_partition('INSERT INTO schema_migrations VALUES (12)') WHERE cardinality(partition_schemas()) > 0;
