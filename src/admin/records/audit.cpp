#include "admin/records/audit.hpp"

#include <boost/json/serialize.hpp>
#include <utility>

namespace oncegate::admin {

namespace json = boost::json;

AuditEvent read_audit_event(std::string_view action, JsonBody& body) {
    constexpr std::size_t reason_bytes_max = 1000;
    constexpr std::size_t actor_bytes_max = 200;
    return {std::string(action), body.required_text("reason", reason_bytes_max), body.text("actor", actor_bytes_max)};
}

Response write_audit(const Request& request, const AuditEvent& event, AuditResult result) {
    json::object line{{"action", event.action}, {"record", event.record}};
    if (!event.key_hash.empty()) line["key_hash"] = event.key_hash;
    if (!event.route.empty()) line["route"] = event.route;
    line["outcome"] = result.outcome;
    line["reason"] = event.reason;
    if (!event.actor.empty()) line["actor"] = event.actor;
    line["from"] = request.peer;
    request.services.log.audit(json::serialize(line));
    return std::move(result.response);
}

}  // namespace oncegate::admin
