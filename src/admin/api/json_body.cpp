#include "admin/api/json_body.hpp"

#include <boost/json/parse.hpp>
#include <utility>

#include <fmt/format.h>
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::admin {

namespace json = boost::json;

JsonBody::JsonBody(std::string_view body) {
    boost::system::error_code error;
    auto value = json::parse(json::string_view(body), error);
    if (!error && value.is_object()) {
        members_ = std::move(value.get_object());
    } else {
        add_error("The body must be a JSON object.");
    }
}

void JsonBody::add_error(std::string_view message) {
    if (error_.empty()) error_ = message;
}

const json::value* JsonBody::take(std::string_view name) {
    known_members_.emplace(name);
    const auto* value = members_.if_contains(json::string_view(name));
    return value == nullptr || value->is_null() ? nullptr : value;
}

std::string JsonBody::text(std::string_view name, std::size_t max_bytes) {
    const auto* value = take(name);
    if (value == nullptr) return {};
    const auto fail = [&](std::string_view message) {
        add_error(fmt::format("\"{}\" {}", name, message));
        return std::string();
    };
    if (!value->is_string()) return fail("must be a string.");
    const std::string_view result = value->get_string();
    if (result.size() > max_bytes) return fail(fmt::format("is longer than {} bytes.", max_bytes));
    if (base::has_control_character(result)) return fail("must not contain control characters.");
    return std::string(base::trim_ows(result));
}

std::string JsonBody::required_text(std::string_view name, std::size_t max_bytes) {
    auto result = text(name, max_bytes);
    if (result.empty()) add_error(fmt::format("\"{}\" is required and must be a non-empty string.", name));
    return result;
}

bool JsonBody::flag(std::string_view name) {
    const auto* value = take(name);
    if (value != nullptr && !value->is_bool()) add_error(fmt::format("\"{}\" must be true or false.", name));
    return value != nullptr && value->is_bool() && value->get_bool();
}

Result<void, Response> JsonBody::validate() {
    for (const auto& member : members_) {
        const std::string_view name = member.key();
        if (!known_members_.contains(name)) add_error(fmt::format("The body has an unknown member \"{}\".", name));
    }
    if (error_.empty()) return {};
    return problem(400, error_);
}

}  // namespace oncegate::admin
