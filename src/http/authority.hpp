#pragma once
// Parses `uri-host [ ":" port ]` in Host headers and absolute-form targets (RFC 9110, sections 4.2 and 7.2; RFC 3986,
// section 3.2.2).

#include <cstdint>
#include <string_view>

namespace oncegate::http {

enum class PortRule : std::uint8_t { optional, required };

/// Returns true for a non-empty host (registered name, IPv4, bracketed IPv6 or IPvFuture) with a port of at most 65535.
/// User information is rejected. PortRule::optional also allows a missing or empty port, as in "example.com:".
bool is_host_and_port(std::string_view text, PortRule port);

/// Returns the host without its port or a trailing dot. An IPv6 address is returned with its brackets.
std::string_view extract_host(std::string_view authority);

}  // namespace oncegate::http
