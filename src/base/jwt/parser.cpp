#include "base/jwt/parser.hpp"

#include <boost/json/parse.hpp>

#include "base/json/document.hpp"

namespace oncegate::base {

std::optional<JwtObject> parse_jwt_object(std::string_view text) {
    const auto document = JsonDocument::read(text);
    if (!document) return std::nullopt;
    boost::system::error_code error;
    auto value = boost::json::parse(text, error);
    if (error || !value.is_object()) return std::nullopt;
    JwtObject object{std::move(value.get_object()), {}};
    for (const auto node : document->names(JsonDocument::root)) {
        const auto name = document->text(node);
        if (object.members.at(name).is_double()) object.inexact.emplace_back(name, document->text(node + 1));
    }
    return object;
}

std::optional<std::string_view> string_member(const boost::json::object& object, std::string_view name) {
    const auto* value = object.if_contains(name);
    if (value == nullptr || !value->is_string()) return std::nullopt;
    const auto& text = value->get_string();
    return std::string_view(text.data(), text.size());
}

}  // namespace oncegate::base
