-- Stores a request for background delivery, if the preceding claim in this transaction succeeded. A takeover stores
-- only an acknowledged request. The delivery status of an earlier copy is left to reschedule.sql, because a repeated
-- claim also meets the conditions here, and must not queue a request that has been sent.
--   $1 id   $2 owner   $3 delay   $4 acknowledged   $5 entity   $6 sequence   $7 head   $8 body
INSERT INTO requests (id, created_ms, due_ms, acknowledged, entity, sequence, head, body)
SELECT id, created_ms, created_ms + $3, $4, $5, $6, $7, $8
FROM records
WHERE id = $1 AND owner = $2 AND is_open(state) IS TRUE AND (attempt = 1 OR $4)
ON CONFLICT (id) DO UPDATE
SET created_ms = excluded.created_ms, acknowledged = excluded.acknowledged, entity = excluded.entity,
    sequence = excluded.sequence, head = excluded.head, body = excluded.body;
