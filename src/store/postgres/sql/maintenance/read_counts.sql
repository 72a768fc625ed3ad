-- Reads the remaining time of the leader's lease, and the age and values of the published counts. An age is negative if
-- it is unknown, which includes a time in the future after the clock was set back.
-- The third column is RecordCounts::has_timed_out.
SELECT until_ms - now_ms(), coalesce(now_ms() - counted_ms, -1), unknown IS NULL, in_flight, unknown, with_receipts,
       completed, not_replayable, tombstones, queued, dead_letters, used_bytes, coalesce(oldest_queued_ms, -1)
FROM maintenance_leader
WHERE one;
