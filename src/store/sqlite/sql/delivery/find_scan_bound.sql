-- Returns the due time of the request that follows a number of others, to limit the work of find_due_requests.sql.
--   ?1 current time   ?2 earliest due time   ?3 number of requests to skip
SELECT due_ms FROM requests WHERE NOT dead_letter AND due_ms BETWEEN ?2 AND ?1 ORDER BY due_ms LIMIT 1 OFFSET ?3;
