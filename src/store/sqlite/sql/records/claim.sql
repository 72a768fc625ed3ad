-- Claims a key that has no record.
--   ?1 id   ?2 owner   ?3 route   ?4 fingerprint   ?5 trace ID   ?6 summary   ?7 TTL   ?8 tombstone period
--   ?9 current time   ?10 end of the lease   ?11 expiry time   ?12 operation ID, or null   ?13 guard ID, or null
--   ?14 digest of the verified caller, or null   ?15 host name
INSERT INTO records (id, owner, route, fingerprint, trace_id, summary, ttl_ms, tombstone_ms,
                     created_ms, lease_until_ms, expires_ms, operation_id, guard_id, caller_digest,
                     instance, instance_attempt)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15, 1);
