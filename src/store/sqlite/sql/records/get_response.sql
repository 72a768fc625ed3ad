-- Reads the response of a completed record.
--   ?1 number   ?2 include the inline body
SELECT head, iif(?2, body, NULL) FROM responses WHERE number = ?1;
