-- Stores the settings of the routes with one ID.
--   $1 route ID   $2 settings
INSERT INTO routes (id, settings) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET settings = excluded.settings;
