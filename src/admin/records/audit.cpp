#include "admin/records/audit.hpp"

#include <boost/json/serialize.hpp>
#include <utility>

#include "telemetry/logged_labels.hpp"

namespace oncegate::admin {

namespace json = boost::json;

AuditEvent read_audit_event(std::string_view action, JsonBody& body) {
    constexpr std::size_t max_reason_bytes = 1000;
    constexpr std::size_t max_actor_bytes = 200;
    return {std::string(action), body.required_text("reason", max_reason_bytes), body.text("actor", max_actor_bytes)};
}

Response write_audit(const Request& request, const AuditEvent& event, AuditResult result) {
    json::object line{{"action", event.action}, {"record", event.record}};
    if (!event.key_hash.empty()) line["key_hash"] = event.key_hash;
    if (!event.route.empty()) line["route"] = event.route;
    json::object labels;
    for (const auto& label : telemetry::logged_labels(request.services.status.config()->log, event.summary))
        labels[label.name] = label.value;
    if (!labels.empty()) line["labels"] = std::move(labels);
    line["outcome"] = result.outcome;
    if (!event.reason.empty()) line["reason"] = event.reason;
    if (!request.sender.token_name.empty()) line["token"] = request.sender.token_name;
    if (!event.actor.empty()) line["actor"] = event.actor;
    line["from"] = request.peer;
    request.services.log.audit(json::serialize(line));
    return std::move(result.response);
}

}  // namespace oncegate::admin
