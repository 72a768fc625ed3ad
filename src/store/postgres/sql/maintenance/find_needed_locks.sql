-- Lists the entities that have a stored request. An entity's lock and its requests can be in different partitions.
--   $1 array of entities
-- A lock has the short ID, which omits five of the eight bytes of the scope, but the index has the full ID. The
-- statement therefore first lists the scopes in the index that start with the other three bytes. There is usually one.
WITH RECURSIVE scopes (prefix, scope, last_entity) AS (
    SELECT DISTINCT substr(entity, 1, 3), NULL::bytea, substr(entity, 1, 3) FROM unnest($1) AS locks (entity)
    UNION ALL
    SELECT s.prefix, substr(n.entity, 1, 8), substr(n.entity, 1, 8) || decode(repeat('ff', 24), 'hex')
    FROM scopes s
    CROSS JOIN LATERAL (SELECT entity FROM requests
                        WHERE entity <> '' AND entity > s.last_entity
                        ORDER BY entity
                        LIMIT 1) n
    WHERE substr(n.entity, 1, 3) = s.prefix
)
SELECT l.entity
FROM unnest($1) AS l (entity)
JOIN scopes s ON s.prefix = substr(l.entity, 1, 3) AND s.scope IS NOT NULL
CROSS JOIN LATERAL (SELECT entity FROM requests
                    WHERE entity <> '' AND entity > s.scope || substr(l.entity, 4)
                    ORDER BY entity
                    LIMIT 1) n
WHERE short_id(n.entity) = l.entity;
