#pragma once
// The endpoints that change one record. Each writes an audit line, whether or not the change succeeds.

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

/// Deletes a record, so that its key can be used again.
Task<Response> release_record(const Request& request);
/// Completes a record of unknown outcome with the response that the operator supplies.
Task<Response> resolve_record(const Request& request);
/// Schedules the stored request for immediate delivery and resets its attempt count.
Task<Response> redeliver_record(const Request& request);

}  // namespace oncegate::admin
