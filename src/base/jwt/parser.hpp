#pragma once
// Parses the JSON objects in tokens and key sets. Duplicate names are rejected (RFC 7515, section 5.2).

#include <boost/json/object.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace oncegate::base {

struct JwtObject {
    boost::json::object members;
    /// Of the object's own members those whose number is no integer of 64 bits, with the number's text: in `members` it
    /// is a double.
    std::vector<std::pair<std::string, std::string>> inexact;
};

/// Nothing when the text is not one JSON object, or any object in it names a member twice.
std::optional<JwtObject> parse_jwt_object(std::string_view text);

/// The member's text; nothing when it is absent or no string.
std::optional<std::string_view> string_member(const boost::json::object& object, std::string_view name);

}  // namespace oncegate::base
