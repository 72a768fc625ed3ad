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
    /// The name and source text of each top-level number that is not a 64-bit integer. `members` stores these numbers
    /// as doubles, which may lose precision.
    std::vector<std::pair<std::string, std::string>> inexact;
};

/// Parses a JSON object. Returns nullopt for any other input, or if a member name is duplicated at any depth.
std::optional<JwtObject> parse_jwt_object(std::string_view text);

/// Returns the value of a string member, or nullopt if the member is missing or has another type.
std::optional<std::string_view> string_member(const boost::json::object& object, std::string_view name);

}  // namespace oncegate::base
