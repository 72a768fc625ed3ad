#pragma once
// Serves the web console, a client of the admin API whose files (console/) are embedded in the binary. The files
// contain no record data and need no authentication. The console's API calls need the admin token, if one is set.

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

/// Redirects `/` to `/console`.
Task<Response> redirect_to_console(const Request& request);
/// Returns the file that the path parameter names, or the page itself if there is no parameter.
Task<Response> show_console(const Request& request);

/// Returns the recent requests that this process handled for a record. See telemetry::RecentRequests.
Task<Response> show_events(const Request& request);

}  // namespace oncegate::admin
