-- Deletes some chunks of an expired record. A large body takes several steps, so that claims can run in between.
--   ?1 id   ?2 row limit
DELETE FROM chunks WHERE rowid IN (SELECT rowid FROM chunks WHERE id = ?1 LIMIT ?2);
