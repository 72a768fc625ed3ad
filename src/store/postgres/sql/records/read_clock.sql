-- Returns the store's time.
SELECT now_ms();
