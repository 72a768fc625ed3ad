#include "admin/api/json_body.hpp"

#include <algorithm>
#include <boost/json/parse.hpp>
#include <utility>

#include "base/text/ascii.hpp"

namespace oncegate::admin {

namespace json = boost::json;

bool is_printable(std::string_view text) {
    for (std::size_t i = 0; i < text.size(); ++i) {
        const auto byte = static_cast<unsigned char>(text[i]);
        if (byte < 0x20 || byte == 0x7F) return false;
        const bool c1 = byte == 0xC2 && i + 1 < text.size() && static_cast<unsigned char>(text[i + 1]) < 0xA0;
        if (c1) return false;
    }
    return true;
}

Members::Members(std::string_view body) {
    boost::system::error_code error;
    auto value = json::parse(json::string_view(body), error);
    if (!error && value.is_object()) {
        members_ = std::move(value.get_object());
    } else {
        complain("The body must be a JSON object.");
    }
}

void Members::complain(std::string_view what) {
    if (complaint_.empty()) complaint_ = what;
}

const json::value* Members::take(std::string_view name) {
    taken_.emplace(name);
    const auto* value = members_.if_contains(json::string_view(name));
    return value == nullptr || value->is_null() ? nullptr : value;
}

std::string Members::text(std::string_view name, std::size_t bytes_max) {
    const auto* value = take(name);
    if (value == nullptr) return {};
    const auto wrong = [&](std::string_view what) {
        complain(std::string("\"").append(name).append("\" ").append(what));
        return std::string();
    };
    if (!value->is_string()) return wrong("must be a string.");
    const auto given = view_of(value->get_string());
    if (given.size() > bytes_max) return wrong("is longer than " + std::to_string(bytes_max) + " bytes.");
    if (!is_printable(given)) return wrong("holds a control character.");
    return std::string(base::trim_ows(given));
}

std::string Members::need_text(std::string_view name, std::size_t bytes_max) {
    auto given = text(name, bytes_max);
    if (given.empty()) complain(std::string("\"").append(name).append("\" is needed: a text that is not empty."));
    return given;
}

std::optional<Answer> Members::fault() {
    for (const auto& member : members_) {
        const std::string_view name(member.key().data(), member.key().size());
        if (!taken_.contains(name)) complain(std::string("Nothing here is called \"").append(name).append("\"."));
    }
    if (complaint_.empty()) return std::nullopt;
    return problem(400, complaint_);
}

}  // namespace oncegate::admin
