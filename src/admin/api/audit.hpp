#pragma once
// Audit logging. Every change that an operator requests writes one line to the error log, regardless of its result and
// of log.level. The line never contains the idempotency key.

#include <string>
#include <string_view>

#include "admin/api/json_body.hpp"
#include "admin/api/request.hpp"

namespace oncegate::admin {

struct AuditEvent {
    std::string action;    ///< for example "release"
    std::string reason;    ///< never empty
    std::string actor;     ///< supplied by the caller and not verified; may be empty
    std::string record{};  ///< the hexadecimal ID; for a scope, the ID prefix and `*`; for a route, `*`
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
