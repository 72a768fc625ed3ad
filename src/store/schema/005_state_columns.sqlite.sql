-- Adds columns for the state that version 4 encoded in `reason`. store/legacy_reasons.hpp describes how instances of
-- both versions share a database.

-- committed_owner equals owner if the upstream committed the response. It is not a flag, because a version 4 instance
-- would not clear a flag when it reuses the row. Existing records are not updated, because that would block claims for
-- the duration of a full scan; they are recognized by their reason until they expire.
ALTER TABLE records ADD COLUMN committed_owner BLOB NOT NULL DEFAULT x'';

-- The upstream may have executed the last attempt of this dead letter.
ALTER TABLE requests ADD COLUMN maybe_executed INTEGER NOT NULL DEFAULT 0;
UPDATE requests SET maybe_executed = 1 WHERE reason GLOB 'perhaps executed: *';

-- The number of consecutive times that the request was due while its route was missing.
ALTER TABLE requests ADD COLUMN missing_route_count INTEGER NOT NULL DEFAULT 0;
UPDATE requests SET missing_route_count = CAST(substr(reason, length(rtrim(reason, '0123456789')) + 1) AS INTEGER)
WHERE reason GLOB 'no route ''*'' keeps requests any more; times looked: [0-9]*';
