-- Version 0.4.0 stores one row for each route ID. It only reads route_settings, and does not use instances. Both tables
-- remain for instances of version 0.3.0.

CREATE TABLE routes (
    id       text PRIMARY KEY,
    settings text NOT NULL
);
COMMENT ON TABLE routes IS 'the settings from which the routes with each ID derive their record IDs';

-- On a single server, the migration itself adds this row.
SELECT in_each_partition('INSERT INTO schema_migrations VALUES (11)') WHERE cardinality(partition_schemas()) > 0;
