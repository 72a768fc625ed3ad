#pragma once
// Escaping for HTML and XML.

#include <string>
#include <string_view>

namespace oncegate::base {

/// Escapes &, <, > and both quotes, for use in element content or a quoted attribute value (XML 1.0, section 2.4).
std::string html_escape(std::string_view text);

}  // namespace oncegate::base
