#pragma once
// The `/v1/log` endpoint, which temporarily changes the log level or enables debug logging for one route.

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

/// Returns the current settings as `{ "level", "route", "duration" }`, where `duration` is the remaining time.
Task<Response> show_log(const Request& request);
/// Temporarily overrides the log settings with `level` and `route` from the JSON body, for `duration` (ten minutes by
/// default). All members are optional. An empty object restores the configured settings.
Task<Response> change_log(const Request& request);

}  // namespace oncegate::admin
