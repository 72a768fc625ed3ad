#pragma once
// What `oncegate explain` prints: the route a request takes, the policy in force with the origin of every value, and
// what the request brings for key, scope and fingerprint. Pure; printing and exit codes are the command's.

#include <string>
#include <vector>

#include "base/result.hpp"
#include "config/config.hpp"
#include "http/message.hpp"

namespace oncegate::config {

/// Several lines, each ended by a newline.
std::string explain(const Config& config, const http::RequestHead& head);

}  // namespace oncegate::config
