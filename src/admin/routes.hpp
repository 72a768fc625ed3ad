#pragma once
// Routing and access control for the admin API. To add an endpoint, declare a handler in endpoints.hpp and add a row to
// the table in routes.cpp.
//
// The access checks do not use the request body, so they run before it is read. They also block malicious web
// pages, which could otherwise reach the admin listener through an operator's browser.

#include <cstdint>
#include <string_view>

#include "admin/api/endpoint.hpp"
#include "async/task.hpp"
#include "base/result.hpp"
#include "config/config.hpp"
#include "http/message.hpp"

namespace oncegate::admin {

/// The role that an endpoint needs. If no token is configured, `metrics` is open to every client. For `read` and
/// `write`, the peer must then be PeerUser::privileged, and Host must be an IP address or localhost.
enum class Access : std::uint8_t {
    anyone,  ///< No authentication; the endpoint exposes nothing sensitive.
    metrics,
    read,  ///< The handler must change nothing, and must check the role before it returns recorded headers or a body.
    write,
};

enum class Content : std::uint8_t {
    ordinary,
    /// If no token is configured, the request needs `Oncegate-Admin: true`. Use it for every GET that can return
    /// recorded headers, a recorded body or configuration values, because a service that fetches URLs for its users can
    /// reach the listener.
    confidential,
};

/// The operating system user at the other end of a connection.
enum class PeerUser : std::uint8_t {
    unknown,
    other,
    privileged,  ///< The user of this process, or root. Both can read the store's files and credentials anyway.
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
    Content content = Content::ordinary;
};

struct RouteMatch {
    const Endpoint* endpoint;
    std::string_view path_parameter;  ///< A view into the head's target.
    Operator sender;
};

/// Returns the configured token that the request has, or null. The running time does not depend on the configured
/// tokens' values.
const config::AdminToken* find_token(const http::RequestHead& head, const config::Admin& admin);

/// Finds the endpoint for a request and checks access to it. Returns the error response if either step fails.
Result<RouteMatch, Response> route_request(const http::RequestHead& head, PeerUser user, const config::Admin& admin);

}  // namespace oncegate::admin
