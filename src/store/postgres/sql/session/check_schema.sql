-- Fails unless this release can use the schema. It runs before a new connection is used.
SELECT checked_now_ms(21);
