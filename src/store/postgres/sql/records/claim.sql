-- Claims a new key. Returns no row if the key has a record; the caller then runs lookup.sql to decide what follows.
--   $1 id   $2 owner   $3 route   $4 fingerprint   $5 trace ID   $6 lease   $7 TTL   $8 tombstone period
--   $9 full ID   $10 summary
INSERT INTO records (id, full_id, owner, route, fingerprint, trace_id, summary, ttl_ms, tombstone_ms,
                     created_ms, lease_until_ms, expires_ms)
VALUES ($1, $9, $2, $3, $4, $5, $10, $7, $8,
        checked_now_ms(9), now_ms() + $6, expiry_while_open(now_ms() + $6, $7))
ON CONFLICT (id) DO NOTHING
RETURNING id, attempt, created_ms;
