-- Stores the head and body of a request before store_request.sql.
--   ?1 id   ?2 head   ?3 body
REPLACE INTO request_contents (id, head, body) VALUES (?1, ?2, ?3);
