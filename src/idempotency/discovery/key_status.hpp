#pragma once
// Implements GET /.well-known/idempotency/status?route=NAME, which lets a client check the state of one of its own
// idempotency keys. A route enables the endpoint with the `status_endpoint` setting.

#include "idempotency/engine.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

bool is_key_status_request(const http::RequestHead& head);

/// Returns the index of the route in the `route` query parameter, or nullopt unless that route enables the endpoint.
std::optional<std::size_t> key_status_route(const config::Config& config, const http::RequestHead& head);

/// Responds with the key's status: `finished`, `running`, `unknown` or `none`. Does not modify the record.
Task<void> send_key_status(Engine& engine, proxy::RequestContext& request);

}  // namespace oncegate::idempotency
