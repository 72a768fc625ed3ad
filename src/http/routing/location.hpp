#pragma once
// Resolves and generates Location headers (RFC 3986, section 5; RFC 9110, section 10.2.2). Only locations on the same
// server are accepted, because the proxy fetches them with the client's credentials.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "http/message.hpp"

namespace oncegate::http {

/// Resolves `location` against `base_target` and returns the path and query. Returns nullopt if `location` is invalid,
/// has a scheme other than http or https, or has an authority that is not in `authorities`. Each authority is "host"
/// or "host:port", as in a Host header; default ports are optional.
std::optional<std::string> local_target(std::string_view location, std::string_view base_target,
                                        const std::vector<std::string>& authorities);

/// Returns the https URL on `port` that has the same host, path and query as the request. Returns nullopt if the
/// request has no valid host or no path. Forwarding headers are ignored, so the URL never leads to another host.
std::optional<std::string> https_location(const RequestHead& head, std::uint16_t port);

}  // namespace oncegate::http
