#pragma once
// Classifies PostgreSQL errors by SQLSTATE. Message text is used only where libpq provides no code.

#include <optional>
#include <string>
#include <string_view>

#include "store/operation.hpp"

namespace oncegate::store {

/// How to recover from a failed statement.
enum class RecoveryAction : std::uint8_t {
    retry,             ///< After a deadlock, a serialization failure or an unusable prepared statement.
    run_individually,  ///< One operation is invalid; run them separately to find it.
    find_locked,       ///< Another transaction holds a lock; find the operations that need it.
    reconnect,         ///< The server is shutting down or is read-only.
    fail,              ///< A retry cannot help, for example with missing privileges or a full disk.
};

/// The maximum number of times that a transaction is repeated for RecoveryAction::retry.
inline constexpr unsigned max_transaction_retries = 2;

/// Follows the message "permission denied", in which PostgreSQL names the object but not the privilege.
inline constexpr const char* privileges_hint =
    "; the role needs USAGE on the schema, and SELECT, INSERT, UPDATE and DELETE on its tables and views";

struct PgError {
    std::string sqlstate;  ///< Five characters, or empty for an error that libpq generated.
    std::string message;
    /// The COMMIT of a Citus transaction failed, which may have committed on another node anyway.
    bool maybe_committed = false;
    /// A type in the result of the prepared statement has changed since it was prepared.
    bool is_statement_outdated = false;
    bool in_partition = false;  ///< The transaction used a partition of a Citus store.
    /// A lock timeout occurred without a wait for a particular row, for example while a table was being extended.
    bool is_table_lock = false;
    /// Whether the role can see the objects of the store's schema. It is known only if reports_missing_object() is
    /// true, and the server has responded to a further query.
    std::optional<bool> may_use_schema{};
};

RecoveryAction recovery_action(const PgError& error);

/// Returns whether the session lacks the prepared statement, already has one with its name, or can no longer run it.
bool is_statement_unusable(const PgError& error);

/// Returns whether the server did not find a schema, table, column, key, function or type.
bool reports_missing_object(const PgError& error);

/// Returns whether waiting cannot end a connection error, as with a wrong password, an unknown database or an invalid
/// certificate. `message` must be in libpq's verbose format, because libpq has no other access to the SQLSTATE of such
/// an error. libpq's own messages are in English, because the program never sets a locale.
bool is_permanent_connection_error(std::string_view message);

/// Returns whether a server or a pooler refused a connection because it has too many. `message` must be in libpq's
/// verbose format.
bool is_connection_limit_error(std::string_view message);

/// Converts `error` to a StoreError. The certainty is not_applied unless `maybe_committed` is set.
StoreError to_store_error(const PgError& error);

}  // namespace oncegate::store
