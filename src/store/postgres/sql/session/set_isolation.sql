-- Starts a transaction behind a pooler. The isolation level cannot change after the first query. This setting
-- always ends with the transaction, and SET LOCAL would raise a warning without BEGIN.
SET transaction_isolation = 'read committed';
