#pragma once
// Compatibility with schema version 4, which encoded state in the `reason` column.
//
// A SQLite database can still have rows from that version. The store therefore accepts these markers as well as the
// state columns when it reads, and writes both. The markers are a storage format and must not be reworded. All other
// text in `reason` is informational.

#include <string>
#include <string_view>

#include "store/command.hpp"

namespace oncegate::store {

inline constexpr std::string_view legacy_committed_reason = "committed by the upstream";
inline constexpr std::string_view legacy_maybe_executed_prefix = "perhaps executed: ";

/// Returns the value for the `reason` column of a record. If the upstream completed the record, this is the fixed
/// marker by which instances on schema version 4 recognize that case.
inline std::string_view stored_reason(const Complete& operation) {
    return operation.by == Complete::By::upstream ? legacy_committed_reason : std::string_view(operation.reason);
}

/// Returns the value for the `reason` column of a stored request.
inline std::string stored_reason(const Reschedule& command) {
    return command.maybe_executed ? std::string(legacy_maybe_executed_prefix) + command.reason : command.reason;
}

}  // namespace oncegate::store
