#pragma once
// The console: a page for people over the same endpoints that everybody has (console/), carried by the program. The
// page itself says nothing of records; what it asks for needs the admin token where there is one.

#include <string_view>

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

extern const std::string_view console_page;
extern const std::string_view console_style;
extern const std::string_view console_script;

/// For who opens the listener's address in a browser.
Task<Response> redirect_to_console(const Request& request);
Task<Response> show_console(const Request& request);
Task<Response> show_console_style(const Request& request);
Task<Response> show_console_script(const Request& request);

/// What this process answered to requests with one record's key, as far as it remembers (RecentRequests).
Task<Response> show_events(const Request& request);

}  // namespace oncegate::admin
