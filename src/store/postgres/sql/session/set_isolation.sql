-- Starts a transaction behind a pooler. The isolation level cannot change after the first query.
SET LOCAL transaction_isolation = 'read committed';
