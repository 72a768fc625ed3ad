-- Counts the dead letters, up to a limit that bounds the work. It has the condition and plan of list_dead_letters.sql.
--   $1 row limit
SELECT count(*) FROM (SELECT id FROM live_requests WHERE dead_letter AND id > '' ORDER BY id LIMIT $1) AS dead_letters;
