#pragma once
// Inspects the method, the target (URL) and the host of a request (RFC 9110, sections 4.2, 7.2 and 9; RFC 3986, section
// 3.2.2).

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "http/message.hpp"

namespace oncegate::http {

/// The methods of RFC 9110, and PATCH.
inline constexpr std::array<std::string_view, 9> common_methods{"GET",    "POST",    "HEAD",  "PUT",    "PATCH",
                                                                "DELETE", "OPTIONS", "TRACE", "CONNECT"};

/// Returns true for a safe method (RFC 9110, section 9.2.1).
constexpr bool is_safe_method(std::string_view method) {
    return method == "GET" || method == "HEAD" || method == "OPTIONS" || method == "TRACE";
}

/// Returns true for CONNECT and TRACE, in upper or lower case. The proxy forwards neither. The response to TRACE would
/// repeat the request (RFC 9110, section 9.3.8), including any secret header that a proxy has added.
bool is_unsupported_method(std::string_view method);

/// Returns the method in `known` that differs from `method` only in case, such as PATCH for `patch`. Returns an empty
/// view if there is no such method or if `method` itself is in `known`.
///
/// Methods are case-sensitive (RFC 9110, section 9.1), so a `patch` request would bypass an idempotency policy for
/// PATCH, although many upstream servers would execute it as PATCH.
std::string_view find_miscased_method(std::string_view method, std::span<const std::string> known);

/// Returns the authority of an absolute http or https URI, or nullopt for any other target.
std::optional<std::string_view> target_authority(std::string_view target);

/// Returns the host and optional port that the request is addressed to. They come from the request target if it is an
/// absolute URL, and otherwise from the Host header (RFC 9112, section 3.2.2). Returns an empty view if neither has a
/// host.
std::string_view effective_host(const RequestHead& head);

struct TargetParts {
    std::string_view path;
    std::string_view query;  ///< Includes the leading '?'; empty if the target has no query.
};
/// Splits a request target into its path and query, without decoding percent escapes.
TargetParts split_target(std::string_view target);

enum class PortRule : std::uint8_t { optional, required };

/// Returns true for a non-empty host (registered name, IPv4, bracketed IPv6 or IPvFuture) with a port of at most 65535.
/// User information is rejected. PortRule::optional also allows a missing or empty port, as in "example.com:".
bool is_host_and_port(std::string_view text, PortRule port);

/// Returns the host without its port or a trailing dot. An IPv6 address is returned with its brackets.
std::string_view extract_host(std::string_view authority);

}  // namespace oncegate::http
