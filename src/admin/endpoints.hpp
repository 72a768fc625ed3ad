#pragma once
// The handlers of the admin API, grouped by source file. routes.cpp maps requests to them, and
// deploy/docs/reference/admin-api.md documents their requests and responses.

#include "admin/api/endpoint.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

// status.cpp

Task<Response> show_health(const Request& request);
Task<Response> show_readiness(const Request& request);
Task<Response> show_metrics(const Request& request);
Task<Response> show_policies(const Request& request);
/// Returns the process ID, the configuration file and the result of the latest reload.
Task<Response> show_reload(const Request& request);

/// Returns the current settings as `{ "level", "route", "duration" }`, where `duration` is the remaining time.
Task<Response> show_log(const Request& request);
/// Temporarily overrides the log settings with `level` and `route` from the JSON body, for `duration` (ten minutes by
/// default). All members are optional. An empty object restores the configured settings.
Task<Response> change_log(const Request& request);

// console.cpp

/// Redirects `/` to `/console`.
Task<Response> redirect_to_console(const Request& request);
/// Returns the file that the path parameter names, or the page itself if there is no parameter.
Task<Response> show_console(const Request& request);

/// Converts requests to the API's event objects.
boost::json::array events_json(const std::vector<telemetry::RecentRequest>& requests);
/// Returns the recent requests that this process handled for a record. See telemetry::RecentRequests.
Task<Response> show_events(const Request& request);
/// Returns the recent requests of this process that match the parameters `path`, `status` and `outcome`.
Task<Response> list_requests(const Request& request);

// report.cpp

/// Returns the writes and repeated writes that this process has handled. Does not query the store.
Task<Response> show_report(const Request& request);

// records/list.cpp

/// Returns one page of the records that match the filter in the query.
Task<Response> list_records(const Request& request);
/// Groups the unknown outcomes that match the filter in the query. See records/incidents.hpp.
Task<Response> list_incidents(const Request& request);
/// Returns the record that the path identifies. Only the role `write` receives its recorded headers and body.
Task<Response> show_record(const Request& request);
/// Like show_record(), for the route, scope and key in the request body.
Task<Response> look_up_record(const Request& request);

// records/update.cpp

/// Deletes a record, so that its key can be used again.
Task<Response> release_record(const Request& request);
/// Completes a record of unknown outcome with the response that the operator supplies.
Task<Response> resolve_record(const Request& request);
/// Schedules the stored request for immediate delivery and resets its attempt count.
Task<Response> redeliver_record(const Request& request);

// records/erase.cpp

/// Deletes every record of a scope or route, except those in flight, and writes an audit line.
Task<Response> erase_scope(const Request& request);

}  // namespace oncegate::admin
