#pragma once
// Routing for the admin API. To add an endpoint, write a handler and add a row to the table in routes.cpp.

#include <string_view>

#include "admin/api/access_control.hpp"
#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"
#include "base/result.hpp"

namespace oncegate::admin {

struct Endpoint {
    std::string_view method;  ///< GET also matches HEAD
    std::string_view path;    ///< `{}` matches one segment, which is passed as Request::path_parameter
    Access access;
    /// Called after the access check, with the complete body. A shutdown does not cancel the handler, so its running
    /// time must be bounded.
    Task<Response> (*handler)(const Request& request);
};

struct RouteMatch {
    const Endpoint* endpoint;
    std::string_view path_parameter;  ///< a view into the head's target
};

/// Finds the endpoint for a request and checks access to it. Returns the error response if either step fails.
Result<RouteMatch, Response> route_request(const http::RequestHead& head, const config::Admin& admin);

}  // namespace oncegate::admin
