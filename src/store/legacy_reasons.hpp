#pragma once
// Compatibility with schema version 4, which encoded state in the `reason` column.
//
// During a rolling upgrade, version 4 instances read and write only that column. The store therefore writes these
// markers in addition to the state columns, and accepts either when it reads. The markers are a storage format and must
// not be reworded. The next schema version can stop writing them. All other text in `reason` is informational.
//
// A version 4 instance does not reset `maybe_executed` or `missing_route_count`. An outdated value can make a
// redelivery require confirmation, or change when a request without a route is dead-lettered, but it never causes a
// request to be executed twice.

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
