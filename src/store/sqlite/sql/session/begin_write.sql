-- Starts a write transaction. It takes the write lock at once, because a later upgrade of the lock could fail.
BEGIN IMMEDIATE;
