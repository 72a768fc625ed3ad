#pragma once
// Everything that the admin listener offers, as one table: a further endpoint is a row and a function.

#include <string_view>

#include "admin/api/access_control.hpp"
#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"
#include "base/result.hpp"

namespace oncegate::admin {

struct Endpoint {
    std::string_view method;  ///< GET answers HEAD too
    std::string_view path;    ///< `{}` stands for one segment, which is Request::path_parameter
    Access access;
    /// Called when the caller is let in and the whole body is there. Goes on to its end even when the program is told
    /// to stop, so it must be of bounded length.
    Task<Response> (*handler)(const Request& request);
};

struct RouteMatch {
    const Endpoint* endpoint;
    std::string_view path_parameter;  ///< a view into the head's target
};

/// The endpoint that a request asks for, or why it is refused.
Result<RouteMatch, Response> route_request(const http::RequestHead& head, const config::Admin& admin);

}  // namespace oncegate::admin
