#pragma once
// The JSON object that a request brings, taken member by member. Nothing of it is ignored: a misspelt member of a
// change would be a change that nobody asked for.

#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <set>
#include <string>
#include <string_view>

#include "admin/api/response.hpp"
#include "base/result.hpp"

namespace oncegate::admin {

class JsonBody {
 public:
    explicit JsonBody(std::string_view body);

    /// The member's value, which is then known; null when it is missing or null.
    const boost::json::value* take(std::string_view name);

    /// A text of at most `bytes_max`, printable, and not blank. Empty when it is missing or wrong, which is noted.
    std::string required_text(std::string_view name, std::size_t bytes_max);
    /// Likewise, but it may be missing.
    std::string text(std::string_view name, std::size_t bytes_max);

    /// Returns an optional Boolean member, which defaults to false.
    bool flag(std::string_view name);

    /// Records a validation error. Only the first one is reported.
    void add_error(std::string_view message);

    /// Returns a 400 response if an error was recorded or the body has a member that was not read.
    Result<void, Response> validate();

 private:
    boost::json::object members_;
    std::set<std::string, std::less<>> taken_;
    std::string error_;
};

}  // namespace oncegate::admin
