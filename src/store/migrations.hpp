#pragma once
// The steps of each database's schema, embedded from schema/*.sql by schema/embed.cmake. Forward only: a step that was
// released is never edited, a change is a new step.
//
// While instances are replaced one by one, those of two releases share a database. So a release adds one step at most,
// and that step leaves all that the release before it reads and writes as it was: columns come with defaults, new forms
// of stored bytes are read a release before they are written, and what nobody uses any more goes a release later.

#include <span>
#include <string_view>

#include "base/result.hpp"

namespace oncegate::store {

struct Migration {
    int version;  ///< from 1, without gaps
    std::string_view name;
    std::string_view sql;
};

std::span<const Migration> postgres_migrations();
std::span<const Migration> sqlite_migrations();

/// Succeeds if a program built for schema version `known` can use version `found` (0 if there is no schema). A program
/// accepts its own version and the next one.
Result<void, Error> check_schema_version(int found, int known);

}  // namespace oncegate::store
