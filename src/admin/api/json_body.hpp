#pragma once
// Reads and validates a JSON request body. Unknown members are errors, because ignoring a misspelled member could
// apply a change that the operator did not intend.

#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <set>
#include <string>
#include <string_view>

#include "admin/api/endpoint.hpp"
#include "base/result.hpp"

namespace oncegate::admin {

class JsonBody {
 public:
    explicit JsonBody(std::string_view body);

    /// Returns a member and marks it as read. Returns nullptr if it is missing or null.
    const boost::json::value* take(std::string_view name);

    /// Returns a trimmed string member. If it is missing, blank, longer than `max_bytes` or contains control
    /// characters, records an error and returns an empty string.
    std::string required_text(std::string_view name, std::size_t max_bytes);
    /// Works like required_text(), but allows a missing or blank member.
    std::string text(std::string_view name, std::size_t max_bytes);

    /// Returns an optional Boolean member, which defaults to false.
    bool flag(std::string_view name);

    /// Records a validation error. Only the first error is reported.
    void add_error(std::string_view message);

    /// Returns a 400 response if an error was recorded or the body has a member that was not read.
    Result<void, Response> validate();

 private:
    boost::json::object members_;
    std::set<std::string, std::less<>> known_members_;
    std::string error_;
};

}  // namespace oncegate::admin
