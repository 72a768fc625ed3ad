#pragma once
// Classifies PostgreSQL errors by SQLSTATE. Message text is never used for this.

#include <string>
#include <string_view>

#include "store/operation.hpp"

namespace oncegate::store {

/// How to recover from a failed statement. Its transaction has already been rolled back.
enum class RecoveryAction : std::uint8_t {
    retry,             ///< after a deadlock, a serialization failure or a missing prepared statement
    run_individually,  ///< one operation is invalid; run them separately to find it
    reconnect,         ///< the server is shutting down or is read-only
    fail,              ///< a retry cannot help, for example with missing privileges or a full disk
};

struct PgError {
    std::string sqlstate;  ///< five characters, or empty for an error that libpq generated
    std::string message;
};

RecoveryAction recovery_action(std::string_view sqlstate);

/// Converts `error` to a StoreError. The certainty is not_applied, because the transaction was rolled back.
StoreError to_store_error(const PgError& error);

}  // namespace oncegate::store
