-- Lists the stored route settings.
SELECT id, route, settings, first_used_ms, last_used_ms, revision, acknowledged FROM route_settings;
