#pragma once
// `/v1/log`: what the program's log tells, changed while it runs and for a while only.

#include <boost/json/value.hpp>

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"
#include "config/config.hpp"
#include "telemetry/logger.hpp"

namespace oncegate::admin {

/// What the log pays attention to now: `{ "level", "route", "for" }`, the last being what is left of the time.
Answer show_log(telemetry::Logger& log, const config::Config& config);

/// The same members, all optional, take the place of what was asked for before; `{}` goes back to the configuration.
/// Without `for` it is ten minutes.
Answer change_log(const boost::json::value& wanted, telemetry::Logger& log, const config::Config& config);

/// The endpoints.
Task<Answer> show_log(const Call& call);
Task<Answer> change_log(const Call& call);

}  // namespace oncegate::admin
