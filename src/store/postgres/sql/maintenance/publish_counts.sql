-- Stores the result of a count for the other instances. Any instance may do so, because it counts for itself if the
-- leader's counts are stale.
--   $1 the duration of the count   $2 to $11 the members of RecordCounts; $3 is null if the exact count timed out
UPDATE maintenance_leader
SET counted_ms = now_ms() - $1, in_flight = $2, unknown = $3, with_receipts = $4, completed = $5, not_replayable = $6,
    tombstones = $7, queued = $8, dead_letters = $9, used_bytes = $10, oldest_queued_ms = $11
WHERE one;
