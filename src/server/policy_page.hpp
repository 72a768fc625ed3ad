#pragma once
// The policy page, which the client listeners serve at /.well-known/idempotency. It has the general rules, the shortest
// expiry and the problem types. The page needs no credentials, so it must not name a route, a host or a path: a path
// can be the only secret of a webhook.

#include "async/task.hpp"
#include "config/config.hpp"
#include "proxy/downstream.hpp"

namespace oncegate::server {

/// Returns true for a GET or HEAD request for the policy page, on any host.
bool is_policy_page_request(const http::RequestHead& head);

/// Sends the page as HTML, with an anchor for each problem type.
Task<void> send_policy_page(proxy::Downstream& client, const config::Config& config);

}  // namespace oncegate::server
