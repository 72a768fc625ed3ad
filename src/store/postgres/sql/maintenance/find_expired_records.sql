-- Lists the records to delete or reduce to tombstones, with the size of the inline body and whether they have chunks.
--   $1 latest expiry time   $2 row limit
SELECT id, created_ms, CASE chunks WHEN 0 THEN body_bytes ELSE 0 END,
       (SELECT true FROM chunks c WHERE c.id = r.id LIMIT 1)
FROM record_status r
WHERE expires_ms <= $1 AND NOT awaits_delivery
ORDER BY expires_ms
LIMIT $2;
