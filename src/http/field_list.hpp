#pragma once
// Splits comma-separated field values (RFC 9110, section 5.6.1) such as Connection and Transfer-Encoding. Quoted
// strings are not supported.

#include <string_view>

#include "base/text/ascii.hpp"

namespace oncegate::http {

/// Calls `visit(std::string_view)` for each trimmed element. Empty elements are included so that the caller can reject
/// or skip them. An empty value has one empty element.
template <class Visit>
void for_each_element(std::string_view value, Visit visit) {
    for (;;) {
        const auto comma = value.find(',');
        visit(base::trim_ows(value.substr(0, comma)));
        if (comma == std::string_view::npos) return;
        value.remove_prefix(comma + 1);
    }
}

}  // namespace oncegate::http
