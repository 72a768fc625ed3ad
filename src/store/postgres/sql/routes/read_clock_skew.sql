-- Returns how much the creation time of a record can differ from the coordinator's clock.
SELECT clock_skew_ms();
