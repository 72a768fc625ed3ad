#pragma once
// The request that `oncegate explain` describes.

#include <vector>

#include "base/result.hpp"
#include "http/message.hpp"

namespace oncegate::cli {

/// A request as the command line gives it: `url` is absolute (http or https) or a path with an optional query,
/// `headers` are `Name: value` lines. An absolute URL's authority becomes the Host field unless a header gives one.
/// Fails if the proxy would reject the request.
Result<http::RequestHead, Error> explained_request(const std::string& method, const std::string& url,
                                                   const std::vector<std::string>& headers);

}  // namespace oncegate::cli
