#pragma once
// Routing and access control for the admin API. To add an endpoint, declare a handler in endpoints.hpp and add a row to
// the table in routes.cpp.
//
// The access checks use only the request head, so they run before the body is read. They also block malicious web
// pages, which could otherwise reach the admin listener through an operator's browser.

#include <cstdint>
#include <string_view>

#include "admin/api/endpoint.hpp"
#include "async/task.hpp"
#include "base/result.hpp"
#include "config/config.hpp"
#include "http/message.hpp"

namespace oncegate::admin {

enum class Access : std::uint8_t {
    anyone,     ///< No authentication; the endpoint exposes nothing sensitive.
    observers,  ///< Requires the admin token, if one is configured.
    operators,  ///< Requires the admin token; if none is configured, Host must be an IP address or localhost.
    /// Like `operators`, but without a token it also requires `Oncegate-Admin: true`. Use it for every GET that returns
    /// recorded headers, a recorded body or configuration values, because a service that fetches URLs for its users can
    /// reach the listener.
    message_readers,
};

/// Returns true for GET and HEAD.
inline bool is_read(std::string_view method) { return method == "GET" || method == "HEAD"; }

struct Endpoint {
    std::string_view method;  ///< GET also matches HEAD.
    std::string_view path;    ///< `{}` matches one segment, which is passed as Request::path_parameter.
    Access access;
    /// Called after the access check, with the complete body. A shutdown does not cancel the handler, so its running
    /// time must be bounded.
    Task<Response> (*handler)(const Request& request);
};

struct RouteMatch {
    const Endpoint* endpoint;
    std::string_view path_parameter;  ///< A view into the head's target.
};

/// Finds the endpoint for a request and checks access to it. Returns the error response if either step fails.
Result<RouteMatch, Response> route_request(const http::RequestHead& head, const config::Admin& admin);

}  // namespace oncegate::admin
