#pragma once
// The endpoints that read records. deploy/docs/reference/admin-api.md documents their requests and responses.

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

/// Returns one page of the records that match the filter in the query.
Task<Response> list_records(const Request& request);
/// Returns the record that the path identifies.
Task<Response> show_record(const Request& request);
/// Returns the record with the route, scope and key in the request body.
Task<Response> look_up_record(const Request& request);

}  // namespace oncegate::admin
