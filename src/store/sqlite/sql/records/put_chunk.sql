-- Stores one part of a large body.
--   ?1 id   ?2 owner   ?3 position   ?4 bytes
REPLACE INTO chunks (id, owner, position, bytes) VALUES (?1, ?2, ?3, ?4);
