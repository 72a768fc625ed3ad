#pragma once
// The `if` member of a request that changes a record. With it, the change applies only to the record that the operator
// has seen, and not to a later attempt or to a new record with the same key.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "admin/api/json_body.hpp"
#include "core/record/record.hpp"

namespace oncegate::admin {

/// A member that is not set matches any record.
struct Precondition {
    std::optional<std::string> state;
    std::optional<std::uint32_t> attempt;
    std::optional<std::int64_t> created_ms;

    /// `current_state` is the record's state as the API reports it.
    bool holds(const core::Record& record, std::string_view current_state) const;
};

/// Reads the optional member `if`. Validation errors are recorded in `body`.
Precondition read_precondition(JsonBody& body);

}  // namespace oncegate::admin
