#include "admin/records/precondition.hpp"

#include <limits>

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

}  // namespace oncegate::admin
