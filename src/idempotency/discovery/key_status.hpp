#pragma once
// What became of a key, for its owner, without sending the request again (`status_endpoint`): GET
// /.well-known/idempotency/status?route=NAME with the key and whatever the route's scope reads.

#include <cstddef>
#include <optional>

#include "async/task.hpp"
#include "config/config.hpp"
#include "http/message.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

bool asks_for_key_status(const http::RequestHead& head);

/// The route that the query names, when that offers it; its position in the configuration.
std::optional<std::size_t> route_of_question(const config::Config& config, const http::RequestHead& head);

/// Answers `finished`, `running`, `unknown` or `none`. Nothing is claimed, forwarded or changed.
Task<void> answer_key_status(proxy::RequestContext& request);

}  // namespace oncegate::idempotency
