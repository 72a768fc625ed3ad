#pragma once
// Parses and generates the Forwarded header (RFC 7239).

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "http/message.hpp"

namespace oncegate::http {

/// The element that one proxy added to the Forwarded header. Missing parameters are empty strings.
struct ForwardedElement {
    std::string node;   ///< value of `for`, unquoted: "192.0.2.7", "[2001:db8::1]:4711", "unknown", "_hidden"
    std::string proto;  ///< value of `proto`, unquoted
    std::string host;   ///< value of `host`, unquoted; repeated values are separated by commas
};

/// Returns the elements of all Forwarded lines in order, or an empty list if the header is absent. Returns nullopt on
/// any syntax error, because the elements can then no longer be attributed to individual proxies.
std::optional<std::vector<ForwardedElement>> parse_forwarded(const Fields& fields);

/// Appends `for=...;host=...;proto=...` to `text`. An empty address is written as `unknown`, and an empty host is
/// omitted. An IPv6 `address` must not have brackets.
void append_forwarded(std::string& text, std::string_view address, std::string_view host, std::string_view scheme);

}  // namespace oncegate::http
