-- Counts a queue that is too long for count_open_records.sql. It reads only an index, so its limit is higher.
SELECT count(*) FROM (SELECT 1 FROM requests WHERE NOT dead_letter AND due_ms > 0 LIMIT 2000000);
