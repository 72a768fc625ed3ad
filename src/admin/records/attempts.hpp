#pragma once
// What an upstream does with the token of its attempt (Idempotency-Token): it says how far it has come, records the
// answer itself, and asks what an earlier attempt said. The token is the whole permission, and good for this one
// attempt while that has a say: not taken over, not settled by others. Every token that is not gets the same answer
// after the same time, so that none can be found by trying.

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

Task<Response> show_attempt(const Request& request);
/// Applied too when the very same response is there from this attempt.
Task<Response> put_response(const Request& request);
Task<Response> put_checkpoint(const Request& request);

}  // namespace oncegate::admin
