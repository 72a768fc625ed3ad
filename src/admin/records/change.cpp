#include "admin/records/change.hpp"

#include <boost/json/serialize.hpp>
#include <limits>
#include <utility>

#include "admin/records/json.hpp"

namespace oncegate::admin {

namespace {

/// Returns false if the member is unknown or its value is invalid.
bool read_condition(std::string_view name, const boost::json::value& value, Precondition& precondition) {
    if (name == "state" && value.is_string()) {
        precondition.state = std::string(value.get_string());
        return !stored_states(*precondition.state).empty();
    }
    if (name == "attempt" && value.is_int64()) {
        precondition.attempt = static_cast<std::uint32_t>(value.get_int64());
        return value.get_int64() >= 1 && value.get_int64() <= std::numeric_limits<std::uint32_t>::max();
    }
    if (name == "created_at" && value.is_string()) {
        precondition.created_ms = parse_time(value.get_string());
        return precondition.created_ms.value_or(0) > 0;
    }
    return false;
}

}  // namespace

bool Precondition::holds(const core::Record& record, std::string_view current_state) const {
    return (!state || *state == current_state) && (!attempt || *attempt == record.attempt) &&
           (!created_ms || *created_ms == record.created_ms);
}

Precondition read_precondition(JsonBody& body) {
    Precondition precondition;
    const auto* input = body.take("if");
    if (input == nullptr) return precondition;
    bool valid = input->is_object();
    if (valid) {
        for (const auto& member : input->get_object())
            valid = valid && read_condition(member.key(), member.value(), precondition);
    }
    if (!valid) body.add_error(R"("if" must be an object with the "state", "attempt" and "created_at" of a record.)");
    return precondition;
}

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
