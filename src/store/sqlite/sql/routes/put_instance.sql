-- Registers an instance or renews its row.
--   ?1 name   ?2 the IDs of its route settings   ?3 the store's time
REPLACE INTO instances (name, settings_ids, renewed_ms) VALUES (?1, ?2, ?3);
