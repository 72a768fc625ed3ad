-- Reads one part of a recorded body.
--   ?1 id   ?2 attempt   ?3 created_ms   ?4 position
SELECT c.bytes
FROM records r
JOIN chunks c ON c.id = r.id AND c.owner = r.owner
WHERE r.id = ?1 AND r.attempt = ?2 AND r.created_ms = ?3 AND r.state = 'completed' AND c.position = ?4;
