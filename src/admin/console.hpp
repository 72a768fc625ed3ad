#pragma once
// Serves the web console, a client of the admin API whose files (console/) are embedded in the binary. The files
// contain no record data and need no authentication. The console's API calls need the admin token, if one is set.

#include <string_view>

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

extern const std::string_view console_page;
extern const std::string_view console_style;
extern const std::string_view console_script;

/// Redirects `/` to `/console`.
Task<Response> redirect_to_console(const Request& request);
Task<Response> show_console(const Request& request);
Task<Response> show_console_style(const Request& request);
Task<Response> show_console_script(const Request& request);

/// Returns the recent requests that this process handled for a record. See telemetry::RecentRequests.
Task<Response> show_events(const Request& request);

}  // namespace oncegate::admin
