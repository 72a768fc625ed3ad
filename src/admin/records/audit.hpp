#pragma once
// The audit log. Every requested change of a record, whatever its result, and every disclosure of a recorded response
// writes one line to the error log, regardless of log.level. The line has no idempotency key, except in a label, and
// has labels only with `log.keys: plain`.

#include <string>
#include <string_view>

#include "admin/api/json_body.hpp"

namespace oncegate::admin {

struct AuditEvent {
    std::string action;  ///< For example "release".
    std::string reason;  ///< The operator's reason for a change; empty only for the action "read".
    std::string actor;   ///< Who made the change, as stated by the caller; not verified, and may be empty.
    /// The hexadecimal ID of the affected record. When a scope is erased, this is the scope's ID prefix followed by
    /// `*`. When a whole route is erased, it is just `*`.
    std::string record{};
    std::string key_hash{};
    std::string route{};
    std::string summary{};  ///< The stored summary of the record, which has its labels.
};

/// Reads the required member `reason` and the optional member `actor`.
AuditEvent read_audit_event(std::string_view action, JsonBody& body);

struct AuditResult {
    Response response;
    std::string outcome;  ///< For the log; starts with "rejected" or "failed" if the change was not made.
};

/// Writes the audit line and returns the response in `result`.
Response write_audit(const Request& request, const AuditEvent& event, AuditResult result);

}  // namespace oncegate::admin
