#pragma once
// What the program says of itself: liveness, readiness, metrics, policies. For monitoring; it changes nothing.

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

Task<Answer> show_health(const Call& call);
Task<Answer> show_readiness(const Call& call);
Task<Answer> show_metrics(const Call& call);
Task<Answer> show_policies(const Call& call);

}  // namespace oncegate::admin
