-- Deletes a record. A trigger deletes its response, chunks and stored request.
--   ?1 number
DELETE FROM records WHERE number = ?1;
