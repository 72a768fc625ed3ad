#pragma once
// The endpoints with which an upstream saves a checkpoint, reads the last checkpoint or commits its response. The
// attempt token (Idempotency-Token) is the only credential, and is valid until another owner takes over or finalizes
// the record. All invalid tokens get the same response after the same delay, so guessing reveals nothing.

#include "admin/api/request.hpp"
#include "admin/api/response.hpp"
#include "async/task.hpp"

namespace oncegate::admin {

/// Returns the state of the attempt and the last checkpoint that the upstream saved. For each `derive=NAME` query
/// parameter, also returns an idempotency key that the upstream can use to call another service (see
/// core::derived_key).
Task<Response> show_attempt(const Request& request);
/// Completes the record with the supplied response. Repeating the call with the same response also succeeds.
Task<Response> put_response(const Request& request);
/// Saves a recovery point from which a later attempt can resume.
Task<Response> put_checkpoint(const Request& request);

}  // namespace oncegate::admin
