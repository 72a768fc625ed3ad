#pragma once
// Text inside HTML and XML.

#include <string>
#include <string_view>

namespace oncegate::base {

/// `text` as element content or as a quoted attribute value: the five characters of XML 1.0 §2.4 as references.
std::string html_escape(std::string_view text);

}  // namespace oncegate::base
