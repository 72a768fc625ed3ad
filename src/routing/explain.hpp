#pragma once
// Builds the output of `oncegate explain`. This module does no I/O.

#include <string>

#include "config/config.hpp"
#include "http/message.hpp"

namespace oncegate::routing {

/// Describes how a request would be handled: the matching route, the effective policy with the origin of each value,
/// and the key, scope and fingerprint inputs. Every line of the result ends with a newline.
std::string explain(const config::Config& config, const http::RequestHead& head);

}  // namespace oncegate::routing
