-- Counts the records on a random sample of pages, with the first columns of count_open_records.sql.
--   $1 the sampled fraction in parts per million
SELECT effective_state::text, queued,
       CASE WHEN effective_state = 'unknown' AND operation_id IS NOT NULL
            THEN (SELECT created_ms FROM requests WHERE id = sampled.id) IS DISTINCT FROM created_ms
            ELSE false END,
       count(*)
FROM records sampled TABLESAMPLE SYSTEM ($1::real / 10000)
CROSS JOIN LATERAL (SELECT effective_state, queued FROM record_status WHERE id = sampled.id LIMIT 1) status
-- Citus replaces a parameter with null if only TABLESAMPLE uses it.
WHERE $1 > 0
GROUP BY 1, 2, 3;
