#pragma once
// Keeps autovacuum from blocking a migration.
//
// PostgreSQL cancels an autovacuum only for a session that has waited `deadlock_timeout` for its lock. ALTER TABLE
// cannot wait that long, because all claims would queue behind it. The lock SHARE UPDATE EXCLUSIVE also conflicts with
// a vacuum, but with no claim, so the migration waits for that lock first.

#include <string_view>

#include "store/postgres/blocking.hpp"

namespace oncegate::store {

/// Locks each existing table that the script `migration` alters against vacuums, until the transaction ends. The search
/// path must name a store. A failure becomes the error of `database`. If a vacuum does not yield, that error names it,
/// and is not a lock error.
void lock_against_vacuum(BlockingPg& database, std::string_view migration, milliseconds limit);

}  // namespace oncegate::store
