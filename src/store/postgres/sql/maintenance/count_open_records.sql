-- Counts the open records exactly, by state. A record whose request is queued for delivery counts as in flight.
SELECT effective_state, queued, count(*) FROM record_status WHERE is_open(state) GROUP BY 1, 2;
