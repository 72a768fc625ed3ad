-- Lists the stored routes. The rows of version 0.3.0 apply until their route has a row of its own, unless they were
-- never used or the operator has abandoned their keys.
SELECT id, settings FROM routes
UNION ALL
SELECT route, '[' || settings || ']'
FROM route_settings
WHERE last_used_ms > 0 AND acknowledged IN ('', 'withdrawn') AND route NOT IN (SELECT id FROM routes);
