-- Counts the open records that are in flight, unknown, queued and dead letters. A record whose request is queued for
-- delivery counts as in flight.
--   ?1 current time   ?2 row limit
SELECT sum(running OR queued), sum(NOT (running OR queued)), sum(queued), sum(has_request AND NOT (running OR queued))
FROM (SELECT state = 'in_flight' AND lease_until_ms > ?1 AS running, queued, has_request
      FROM record_status
      WHERE state IN ('in_flight', 'unknown') AND completed_ms IS NULL AND (expires_ms > ?1 OR awaits_delivery)
      LIMIT ?2);
