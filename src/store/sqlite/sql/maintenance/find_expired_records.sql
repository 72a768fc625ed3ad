-- Lists the records to delete or reduce to tombstones, with the size of their stored requests.
--   ?1 latest expiry time   ?2 row limit
SELECT *, (SELECT length(body) FROM request_contents c WHERE c.id = r.id)
FROM record_status r
WHERE expires_ms <= ?1 AND NOT awaits_delivery
ORDER BY expires_ms
LIMIT ?2;
