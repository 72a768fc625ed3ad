-- Saves the progress that the upstream reported.
--   ?1 number   ?2 name   ?3 state as JSON text
UPDATE records SET checkpoint_name = ?2, checkpoint_state = ?3 WHERE number = ?1;
