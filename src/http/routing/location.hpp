#pragma once
// Resolves Location headers (RFC 3986, section 5; RFC 9110, section 10.2.2). Only locations on the same server are
// accepted, because the proxy fetches them with the client's credentials.

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace oncegate::http {

/// Resolves `location` against `base_target` and returns the path and query. Returns nullopt if `location` is invalid,
/// has a scheme other than http or https, or has an authority that is not in `authorities`. Each authority is "host"
/// or "host:port", as in a Host header; default ports are optional.
std::optional<std::string> local_target(std::string_view location, std::string_view base_target,
                                        const std::vector<std::string>& authorities);

}  // namespace oncegate::http
