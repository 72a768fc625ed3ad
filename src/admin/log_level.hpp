#pragma once
// The `/v1/log` endpoint, which temporarily changes the log level or enables debug logging for one route.

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

/// Returns the current settings as `{ "level", "route", "duration" }`, where `duration` is the remaining time.
Task<Response> show_log(const Request& request);
/// Replaces the override. All members are optional: `duration` defaults to ten minutes, and `{}` ends the override.
Task<Response> change_log(const Request& request);

}  // namespace oncegate::admin
