-- Stores the response before complete.sql.
--   ?1 number   ?2 response head   ?3 inline body
REPLACE INTO responses (number, head, body) VALUES (?1, ?2, ?3);
