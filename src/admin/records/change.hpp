#pragma once
// What the requests that change records have in common: a precondition and an audit line.
//
// With the `if` member, a change applies only to the record that the operator has seen, and not to a later attempt or
// to a new record with the same key. Every requested change writes one line to the error log, regardless of its result
// and of log.level. The line never contains the idempotency key.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "admin/api/endpoint.hpp"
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

struct AuditEvent {
    std::string action;  ///< for example "release"
    std::string reason;  ///< the operator's reason for the change; never empty
    std::string actor;   ///< who made the change, as stated by the caller; not verified, and may be empty
    /// The hexadecimal ID of the affected record. When a scope is erased, this is the scope's ID prefix followed by
    /// `*`. When a whole route is erased, it is just `*`.
    std::string record{};
    std::string key_hash{};
    std::string route{};
};

/// Reads the required member `reason` and the optional member `actor`.
AuditEvent read_audit_event(std::string_view action, JsonBody& body);

struct AuditResult {
    Response response;
    std::string outcome;  ///< for the log; starts with "rejected" or "failed" if the change was not made
};

/// Writes the audit line and returns the response in `result`.
Response write_audit(const Request& request, const AuditEvent& event, AuditResult result);

}  // namespace oncegate::admin
