#pragma once
// Determines the format of an SQLite file before anything writes to it, and migrates it.

#include "store/migrations.hpp"
#include "store/sqlite/connection.hpp"
#include "store/sqlite/file_lock.hpp"

namespace oncegate::store {

/// Describes the contents of the connection's database.
StoreResult<FoundSchema> read_schema(SqliteConnection& connection);

/// Applies check_schema_version() to the SQLite file at `path`, and names that file in the error.
StoreResult<void> check_sqlite_version(FoundSchema found, const std::string& path);

/// Acquires `file`, waiting up to `timeout`, and returns its schema without changing the file. Fails with the kind
/// `incompatible` if this release can neither use nor migrate it, or if the file was replaced.
StoreResult<FoundSchema> inspect_file(SqliteFile& file, milliseconds timeout);

/// Acquires `file` and opens it for writing if this release can use its schema without a migration.
StoreResult<SqliteConnection> open_checked(SqliteFile& file, milliseconds lock_timeout, milliseconds busy_timeout);

/// Applies the missing migrations in one transaction. After an error, closing the connection rolls it back.
StoreResult<void> run_migrations(SqliteConnection& connection, const std::string& path);

/// Returns the SQL that run_migrations() would run on an empty database.
std::string sqlite_migration_sql();

}  // namespace oncegate::store
