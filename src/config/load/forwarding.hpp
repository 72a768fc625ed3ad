#pragma once
// Loads a route's `host`, `rewrite`, `headers`, `timeouts`, `limits`, `upgrade`, `retries` and `cors` keys.

#include "base/result.hpp"
#include "config/config.hpp"
#include "config/yaml/section.hpp"

namespace oncegate::config {

/// Loads the forwarding settings into `route`. The route's match and policy must already be loaded.
void load_forwarding(Section& section, const Limits& server_limits, Route& route, Diagnostics& errors);

/// Fails if the configuration is not allowed to set or remove this request header.
Result<void, Error> check_request_edit(std::string_view name);

/// Returns the entry of the route's `key.from` setting that reads the idempotency key from the header `name`, or null
/// if there is no such entry.
const core::KeyLocation* find_key_header(const Route& route, std::string_view name);

}  // namespace oncegate::config
