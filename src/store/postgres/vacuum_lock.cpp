#include "store/postgres/vacuum_lock.hpp"

#include <fmt/format.h>

#include <set>

#include "base/text/ascii.hpp"

namespace oncegate::store {

namespace {

/// An ordinary role cannot see the type or the query of another process, but only an autovacuum worker locks a table
/// without having a user. On Citus, the vacuums run on the workers, where this lock has no effect.
constexpr const char* vacuum_lock_sql = R"(DO $$
DECLARE
    target CONSTANT regclass := to_regclass('{}');
    usual  CONSTANT text := current_setting('lock_timeout');
    worker integer;
BEGIN
    IF target IS NULL OR cardinality(partition_schemas()) > 0 THEN
        RETURN;
    END IF;
    SELECT pid INTO worker FROM pg_locks JOIN pg_stat_activity USING (pid)
    WHERE relation = target AND granted AND datname = current_database() AND usesysid IS NULL;
    IF worker IS NOT NULL THEN
        PERFORM set_config('lock_timeout', (setting::integer + 10000)::text, true)
        FROM pg_settings WHERE name = 'deadlock_timeout';
    END IF;
    EXECUTE format('LOCK TABLE %s IN SHARE UPDATE EXCLUSIVE MODE', target);
    PERFORM set_config('lock_timeout', usual, true);
EXCEPTION WHEN lock_not_available THEN
    IF EXISTS (SELECT FROM pg_locks WHERE pid = worker AND relation = target AND granted) THEN
        RAISE object_in_use USING MESSAGE = format(
            'an autovacuum to prevent wraparound (process %s) locks the table %s and does not yield; '
            'try again when it has finished', worker, target);
    END IF;
    RAISE;
END $$)";

std::set<std::string_view> altered_tables(std::string_view script) {
    constexpr std::string_view command = "ALTER TABLE ";
    std::set<std::string_view> tables;
    for (auto at = script.find(command); at != std::string_view::npos; at = script.find(command)) {
        script.remove_prefix(at + command.size());
        tables.insert(
            base::take_while(script, [](char c) { return base::is_alpha(c) || base::is_digit(c) || c == '_'; }));
    }
    return tables;
}

}  // namespace

void lock_against_vacuum(BlockingPg& database, std::string_view migration, milliseconds limit) {
    for (const auto table : altered_tables(migration)) database.run(fmt::format(vacuum_lock_sql, table), limit);
}

}  // namespace oncegate::store
