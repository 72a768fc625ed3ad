#pragma once
// What `oncegate explain` prints: the route a request takes, the policy in force with the origin of every value, and
// what the request brings for key, scope and fingerprint. Pure; printing and exit codes are the command's.

#include <string>
#include <vector>

#include "base/result.hpp"
#include "config/config.hpp"
#include "http/message.hpp"

namespace oncegate::config {

/// A request as the command line gives it: `url` is absolute (http or https) or a path with an optional query,
/// `headers` are `Name: value` lines. An absolute URL's authority becomes the Host field unless a header gives one.
/// Fails if the proxy would reject the request.
Result<http::RequestHead, Error> explained_request(const std::string& method, const std::string& url,
                                                   const std::vector<std::string>& headers);

/// Several lines, each ended by a newline.
std::string explain(const Config& config, const http::RequestHead& head);

}  // namespace oncegate::config
