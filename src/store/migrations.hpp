#pragma once
// The schema migrations, which schema/embed.cmake embeds from schema/*.sql. Migrations are forward-only. To change the
// schema, add a migration instead of editing a released one.
//
// During a rolling upgrade, two releases share a database. A release therefore adds at most one migration, which must
// be compatible with the previous release. Give new columns defaults, support reading a new format one release before
// writing it, and drop unused objects one release after their last use.

#include <span>
#include <string_view>

#include "base/result.hpp"

namespace oncegate::store {

struct Migration {
    int version;  ///< consecutive, starting at 8; lower numbers belong to development builds
    std::string_view name;
    std::string_view sql;
};

std::span<const Migration> postgres_migrations();
std::span<const Migration> sqlite_migrations();

/// Returns whether `migrations` can bring a database from version `found` (0 if there is no schema) to the latest one.
bool needs_migration(int found, std::span<const Migration> migrations);

/// Succeeds if a program with `migrations` can use version `found` (0 if there is no schema). A program accepts its own
/// version and the next one.
Result<void, Error> check_schema_version(int found, std::span<const Migration> migrations);

}  // namespace oncegate::store
