#include "store/legacy/schema.hpp"

#include <fmt/format.h>

#include "store/migrations.hpp"

namespace oncegate::store::legacy {
namespace {

/// Each ALTER TABLE is a script of its own, because Citus sends the whole script to the workers.
constexpr const char* postgres_add_columns = R"sql(
SELECT in_each_partition($$
    ALTER TABLE records ADD operation_id bytea, ADD cause text NOT NULL DEFAULT '',
                        ADD cause_status smallint NOT NULL DEFAULT 0, ADD note text NOT NULL DEFAULT '';
$$);
SELECT in_each_partition($$
    ALTER TABLE requests ADD cause text NOT NULL DEFAULT '', ADD cause_status integer NOT NULL DEFAULT 0,
                         ADD note text NOT NULL DEFAULT '';
$$);
)sql";

/// No statement uses CASCADE, so an operator's own view causes an error instead of being deleted.
constexpr const char* postgres_finish = R"sql(
DO $finish$
DECLARE
    is_partitioned CONSTANT boolean := cardinality(partition_schemas()) > 0;
    revocations    text;
    grants         text;
    name           text;
BEGIN
    -- The views and functions are created again, and must keep their privileges.
    SELECT string_agg(DISTINCT format('REVOKE ALL ON %s %I.%I FROM PUBLIC;', kind, nspname, object_name), ''),
           string_agg(format('GRANT %s ON %s %I.%I TO %s %s;', privilege_type, kind, nspname, object_name,
                             CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                             CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END), '')
    INTO revocations, grants
    FROM (SELECT 'TABLE', relnamespace, relname, relacl FROM pg_class
          WHERE relkind = 'v' AND relname IN ('records', 'record_status', 'requests', 'live_requests')
          UNION ALL
          SELECT 'FUNCTION', pronamespace, proname, proacl FROM pg_proc WHERE proname ~ '^(insert|finish)_records?$'
         ) AS objects (kind, namespace, object_name, acl)
    JOIN pg_namespace n ON n.oid = namespace, aclexplode(acl)
    WHERE nspname = current_schema() OR nspname = ANY (partition_schemas());

    IF is_partitioned THEN
        DROP VIEW records, record_status, requests, invalidations;
    END IF;
    PERFORM in_each_partition($$
        DROP VIEW record_status, live_requests;
        DROP FUNCTION insert_record, insert_records, finish_record, finish_records;
        DROP TABLE invalidations;
        {comments}
        {version}
    $$);
    PERFORM in_each_partition(
        'ALTER TABLE records DROP reason, DROP upstream_committed, DROP checkpoint_name, DROP checkpoint_state');
    PERFORM in_each_partition('ALTER TABLE requests DROP reason');
    PERFORM in_each_partition($routines${routines}$routines$);
    IF is_partitioned THEN
        FOREACH name IN ARRAY ARRAY['records', 'record_status', 'requests'] LOOP
            EXECUTE format('CREATE VIEW %I AS %s', name,
                           (SELECT string_agg(format('TABLE %I.%I', s, name), ' UNION ALL ')
                            FROM unnest(partition_schemas()) s));
        END LOOP;
        {version}
        PERFORM undistribute_table('log_secret');  -- Only upstream transactions needed it in the metadata of Citus.
    END IF;
    EXECUTE concat(revocations, grants);
END
$finish$;

SELECT in_each_partition('LOCK responses, chunks');  -- The function would ignore a lock timeout.
SELECT compress_bodies();
DROP TABLE pending, route_settings, instances;
DROP FUNCTION complete, checkpoint, recovery_point, derived_key, apply_pending, accepts_commit, response_head, counted,
              current_attempt, read_token, reject_attempt, use_partition, compress_bodies;
)sql";

constexpr const char* sqlite_add_columns = R"sql(
ALTER TABLE records ADD operation_id BLOB;
ALTER TABLE records ADD cause TEXT NOT NULL DEFAULT '';
ALTER TABLE records ADD cause_status INTEGER NOT NULL DEFAULT 0;
ALTER TABLE records ADD note TEXT NOT NULL DEFAULT '';
ALTER TABLE requests ADD cause TEXT NOT NULL DEFAULT '';
ALTER TABLE requests ADD cause_status INTEGER NOT NULL DEFAULT 0;
ALTER TABLE requests ADD note TEXT NOT NULL DEFAULT '';
)sql";

constexpr const char* sqlite_finish = R"sql(
DROP VIEW record_status;
DROP VIEW request_status;
DROP TABLE invalidations;
DROP TABLE route_settings;
DROP TABLE instances;
ALTER TABLE records DROP reason;
ALTER TABLE records DROP upstream_committed;
ALTER TABLE records DROP checkpoint_name;
ALTER TABLE records DROP checkpoint_state;
ALTER TABLE requests DROP reason;
{views}
{version}
)sql";

/// The first row is kept, because `oncegate migrate --from` identifies a store by its time.
constexpr const char* set_version = R"sql(
DELETE FROM schema_migrations WHERE version > 10;
UPDATE schema_migrations SET version = 20;
)sql";

/// Returns the part of a migration from `first` up to `end`. A released migration never changes.
std::string_view part_of(const Migration& migration, std::string_view first, std::string_view end) {
    const auto rest = migration.sql.substr(migration.sql.find(first));
    return rest.substr(0, rest.find(end));
}

}  // namespace

Dialect postgres_dialect() {
    const auto baseline = postgres_migrations().front();
    return {.add_columns = postgres_add_columns,
            .finish = fmt::format(postgres_finish, fmt::arg("version", set_version),
                                  fmt::arg("comments", part_of(baseline, "COMMENT ON TABLE records", "\n\n")),
                                  fmt::arg("routines", part_of(baseline, "CREATE VIEW record_status", "$routines$"))),
            .bytes_literal = "'\\x{}'::bytea",
            .full_id = "full_id",
            .response_key = "created_ms, id"};
}

Dialect sqlite_dialect() {
    const auto baseline = sqlite_migrations().front().sql;
    return {.add_columns = sqlite_add_columns,
            .finish = fmt::format(sqlite_finish, fmt::arg("version", set_version),
                                  fmt::arg("views", baseline.substr(baseline.find("CREATE VIEW")))),
            .bytes_literal = "x'{}'",
            .full_id = "id",
            .response_key = "number"};
}

}  // namespace oncegate::store::legacy
