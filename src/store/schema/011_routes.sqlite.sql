-- Version 0.4.0 stores one row for each route ID. It only reads route_settings, and uses neither instances nor
-- invalidations. These tables remain for a return to version 0.3.0.

-- The settings from which the routes with each ID derive their record IDs.
CREATE TABLE routes (
    id       TEXT NOT NULL PRIMARY KEY,
    settings TEXT NOT NULL
) STRICT;
