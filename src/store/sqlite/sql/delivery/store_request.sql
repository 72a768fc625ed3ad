-- Stores a request for background delivery. After a takeover, reschedule.sql queues the earlier copy again.
--   ?1 id   ?2 created_ms   ?3 due time   ?4 acknowledged   ?5 entity   ?6 sequence
INSERT INTO requests (id, created_ms, due_ms, acknowledged, entity, sequence) VALUES (?1, ?2, ?3, ?4, ?5, ?6)
ON CONFLICT (id) DO UPDATE SET acknowledged = ?4, entity = ?5, sequence = ?6;
