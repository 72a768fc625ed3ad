#pragma once
// The policy page, served as HTML or JSON at /.well-known/idempotency on the proxy listeners. It describes each route's
// idempotency policy and each problem type. The page is public, so it must not reveal upstream or store settings.

#include <string>
#include <string_view>

#include "async/task.hpp"
#include "config/config.hpp"
#include "proxy/downstream.hpp"

namespace oncegate::idempotency {

bool is_policy_page_request(const http::RequestHead& head);

Task<void> send_policy_page(proxy::Downstream& client, const config::Config& config);

/// Returns true if the Accept value prefers JSON to HTML (RFC 9110, section 12.5.1). If the weights are equal, the more
/// specific range wins, so "application/json, */*" selects JSON. A tie selects HTML.
bool prefers_json(std::string_view accept);

/// Returns the policy page as JSON. `page_url` is the base of the error type URIs, such as "<page_url>#key-missing".
std::string policy_page_json(const config::Config& config, std::string_view page_url);
/// Returns the same document as HTML, with an anchor for each route and each error.
std::string policy_page_html(const config::Config& config);

}  // namespace oncegate::idempotency
