-- Reads the latest checkpoint of any attempt.
--   ?1 id   ?2 created_ms
SELECT checkpoint_name, checkpoint_state FROM records WHERE id = ?1 AND created_ms = ?2 AND checkpoint_name IS NOT NULL;
