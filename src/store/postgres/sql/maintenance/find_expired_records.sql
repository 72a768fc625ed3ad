-- Lists the records to delete or reduce to tombstones, with the size of the inline body and whether they have chunks.
--   $1 latest expiry time   $2 row limit
SELECT id, coalesce(octet_length(body), 0), (SELECT true FROM chunks c WHERE c.id = r.id LIMIT 1)
FROM record_status r
WHERE expires_ms <= $1 AND NOT awaits_delivery
ORDER BY expires_ms
LIMIT $2;
