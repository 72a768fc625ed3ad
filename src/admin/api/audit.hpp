#pragma once
// Who changed what, and why: one line in the program's log for each change that an operator asked for, whatever came of
// it and whatever log.level says. The key is not in it.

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
    std::string outcome;  ///< for the log; starts with "refused" or "failed" if the change was not made
};

/// Writes the audit line and returns the response in `result`.
Response write_audit(const Request& request, const AuditEvent& event, AuditResult result);

}  // namespace oncegate::admin
