-- Returns the age of the oldest record whose request is queued, or null. The index is sorted within each state.
SELECT now_ms() - least(
    (SELECT created_ms FROM record_status WHERE state = 'in_flight' AND queued ORDER BY created_ms LIMIT 1),
    (SELECT created_ms FROM record_status WHERE state = 'unknown' AND queued ORDER BY created_ms LIMIT 1));
