-- The trace ID of the latest attempt. It lets an operator find the request if the proxy crashed before logging it.
DO $traces$
BEGIN
    FOR slot IN 0..7 LOOP
        EXECUTE format($sql$ALTER TABLE records_%s ADD COLUMN trace_id text NOT NULL DEFAULT ''$sql$, slot);
    END LOOP;
    EXECUTE (SELECT 'CREATE OR REPLACE VIEW records AS ' || string_agg(format('SELECT %1$s::smallint AS slot, * FROM records_%1$s', slot), ' UNION ALL ' ORDER BY slot) FROM generations);
END
$traces$;

-- The secret for record IDs in logs, which keeps them stable across instances and restarts (core/record/log_id).
CREATE TABLE log_secret (
    one    boolean NOT NULL PRIMARY KEY CHECK (one),
    secret text    NOT NULL
);
INSERT INTO log_secret VALUES (true, gen_random_uuid()::text || gen_random_uuid()::text);

-- Whether the proxy acknowledged the request to its sender. If so, the record does not expire while it awaits delivery.
ALTER TABLE requests ADD COLUMN acknowledged boolean NOT NULL DEFAULT false;
