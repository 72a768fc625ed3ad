#pragma once
// The endpoint that deletes records in bulk, for example to remove the data of one customer.

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

/// Deletes every record of a scope or route, except those in flight, and writes an audit line.
Task<Response> erase_scope(const Request& request);

}  // namespace oncegate::admin
