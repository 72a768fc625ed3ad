-- Lists the records to delete or reduce to tombstones, with the size of the inline body and whether they have chunks.
--   $1 earliest and $2 latest expiry time   $3 array of IDs to omit   $4 row limit
SELECT expires_ms, id, created_ms, CASE chunks WHEN 0 THEN body_bytes ELSE 0 END,
       (SELECT true FROM chunks c WHERE c.id = r.id LIMIT 1)
FROM record_status r
WHERE expires_ms BETWEEN $1 AND $2 AND id <> ALL ($3) AND NOT awaits_delivery
ORDER BY expires_ms
LIMIT $4;
