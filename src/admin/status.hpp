#pragma once
// Read-only monitoring endpoints: liveness, readiness, metrics and policies.

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

Task<Response> show_health(const Request& request);
Task<Response> show_readiness(const Request& request);
Task<Response> show_metrics(const Request& request);
Task<Response> show_policies(const Request& request);

}  // namespace oncegate::admin
