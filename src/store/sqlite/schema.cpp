#include "store/sqlite/schema.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <limits>

#include "store/sqlite/disk_space.hpp"

namespace oncegate::store {
namespace {

constexpr const char* create_versions_sql =
    "CREATE TABLE IF NOT EXISTS schema_migrations (\n"
    "    version    INTEGER NOT NULL PRIMARY KEY,\n"
    "    name       TEXT    NOT NULL,\n"
    "    applied_at INTEGER NOT NULL\n"
    ") STRICT;\n";

std::string record_migration_sql(const Migration& migration) {
    return "INSERT INTO schema_migrations (version, name, applied_at) VALUES (" + std::to_string(migration.version) +
           ", '" + std::string(migration.name) + "', strftime('%s', 'now') * 1000);\n";
}

StoreResult<FoundSchema> read_file(const std::string& path, milliseconds timeout) {
    auto connection = SqliteConnection::open_read_only(path, timeout);
    if (!connection) return connection.error();
    auto found = read_schema(*connection);
    // The file is not an SQLite database, or its schema_migrations table has other columns.
    if (found || found.error().kind != StoreError::Kind::incompatible) return found;
    return not_applied(StoreError::Kind::incompatible,
                       found.error().detail + "; set store.url to a new file, or restore a backup");
}

}  // namespace

StoreResult<FoundSchema> read_schema(SqliteConnection& connection) {
    auto tables = connection.prepare(
        "SELECT count(*), sum(type = 'table' AND name IN ('schema_migrations', 'log_secret')) FROM sqlite_master");
    if (!tables) return tables.error();
    if (const int code = tables->step(); code != SQLITE_ROW) return connection.error(code);
    if (tables->integer(1) != 2) return FoundSchema{tables->integer(0) > 0, 0};
    auto version = connection.prepare("SELECT max(version) FROM schema_migrations");
    if (!version) return version.error();
    if (const int code = version->step(); code != SQLITE_ROW) return connection.error(code);
    const auto number = std::clamp<std::int64_t>(version->integer(0), 0, std::numeric_limits<int>::max());
    return FoundSchema{true, static_cast<int>(number)};
}

StoreResult<void> check_sqlite_version(FoundSchema found, const std::string& path) {
    auto usable = check_schema_version(found, sqlite_migrations(), "set store.url to a new file instead of " + path);
    if (usable || found.version < 1 || found.version > sqlite_migrations().back().version) return usable;
    // `oncegate proxy` chooses the file itself, so the operator may not know what to migrate.
    return not_applied(usable.error().kind,
                       fmt::format("{}; for this file, stop its instance and run `oncegate migrate --store sqlite:{}`",
                                   usable.error().detail, path));
}

StoreResult<FoundSchema> inspect_file(SqliteFile& file, milliseconds timeout) {
    const auto acquired = file.acquire(timeout);
    if (!acquired && file.is_replaced()) return not_applied(StoreError::Kind::incompatible, acquired.error().message);
    std::error_code ignored;
    if (!acquired && !std::filesystem::is_regular_file(file.path(), ignored))
        return not_applied(StoreError::Kind::unreachable, acquired.error().message);
    if (acquired) release_reserve_if_full(file.path());
    // A wrong format is reported first, so that the operator does not change the mode of another application's file.
    auto found = read_file(file.path(), timeout);
    if (!found && found.error().kind == StoreError::Kind::incompatible) return found;
    if (found && !needs_migration(*found, sqlite_migrations())) {
        if (const auto usable = check_sqlite_version(*found, file.path()); !usable) return usable.error();
    }
    if (!acquired) return not_applied(StoreError::Kind::unreachable, acquired.error().message);
    return found;
}

StoreResult<SqliteConnection> open_checked(SqliteFile& file, milliseconds lock_timeout, milliseconds busy_timeout) {
    const auto found = inspect_file(file, lock_timeout);
    if (!found) return found.error();
    if (const auto usable = check_sqlite_version(*found, file.path()); !usable) return usable.error();
    return SqliteConnection::open(file.path(), busy_timeout);
}

StoreResult<void> run_migrations(SqliteConnection& connection, const std::string& path) {
    if (const int code = connection.run("BEGIN IMMEDIATE"); code != SQLITE_OK) return connection.error(code);
    const auto found = read_schema(connection);
    if (!found) return found.error();
    if (!needs_migration(*found, sqlite_migrations())) return check_sqlite_version(*found, path);
    if (const int code = connection.run(create_versions_sql); code != SQLITE_OK) return connection.error(code);
    for (const auto& migration : sqlite_migrations()) {
        if (migration.version <= found->version) continue;
        const auto sql = std::string(migration.sql) + record_migration_sql(migration);
        if (const int code = connection.run(sql.c_str()); code != SQLITE_OK)
            return sqlite_error(code, fmt::format("{}: {}", migration.name, connection.message()));
    }
    if (const int code = connection.run("COMMIT"); code != SQLITE_OK) return connection.error(code);
    return {};
}

std::string sqlite_migration_sql() {
    std::string sql = "BEGIN IMMEDIATE;\n" + std::string(create_versions_sql) + "\n";
    for (const auto& migration : sqlite_migrations())
        sql.append(migration.sql).append(record_migration_sql(migration)).append("\n");
    return sql + "COMMIT;\n";
}

}  // namespace oncegate::store
