-- Deletes the response of a record that becomes a tombstone.
--   ?1 number
DELETE FROM responses WHERE number = ?1;
