#pragma once
// The JSON object that a request brings, taken member by member. Nothing of it is ignored: a misspelt member of a
// change would be a change that nobody asked for.

#include <boost/json/object.hpp>
#include <boost/json/value.hpp>
#include <cstddef>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "admin/api/response.hpp"

namespace oncegate::admin {

class Members {
 public:
    explicit Members(std::string_view body);

    /// The member's value, which is then known; null when it is missing or null.
    const boost::json::value* take(std::string_view name);

    /// A text of at most `bytes_max`, printable, and not blank. Empty when it is missing or wrong, which is noted.
    std::string need_text(std::string_view name, std::size_t bytes_max);
    /// Likewise, but it may be missing.
    std::string text(std::string_view name, std::size_t bytes_max);

    /// Notes what is wrong; the first note counts.
    void complain(std::string_view what);

    /// What is wrong, as the answer, members that nobody took included; nothing when all is well.
    std::optional<Answer> fault();

 private:
    boost::json::object members_;
    std::set<std::string, std::less<>> taken_;
    std::string complaint_;
};

/// The bytes of a JSON text.
inline std::string_view view_of(const boost::json::string& text) { return {text.data(), text.size()}; }

/// Whether a text has neither control characters nor line ends: it can stand in a log and in a database.
bool is_printable(std::string_view text);

}  // namespace oncegate::admin
