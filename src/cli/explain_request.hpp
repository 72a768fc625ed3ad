#pragma once
// Builds an HTTP request from the arguments of `oncegate explain`, which shows how the proxy would handle it.

#include <vector>

#include "base/result.hpp"
#include "http/message.hpp"

namespace oncegate::cli {

/// Builds a request from command-line arguments. `url` is an http or https URL, or a path with an optional query.
/// `headers` are `Name: value` lines. The URL's authority becomes the Host header unless `headers` contains one.
/// Fails if the proxy would reject the request.
Result<http::RequestHead, Error> make_explain_request(const std::string& method, const std::string& url,
                                                      const std::vector<std::string>& headers);

}  // namespace oncegate::cli
