#pragma once
// `replay.mode: refresh`: a retry of a create request gets the current state of the created resource.

#include "core/record/record.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

/// Fetches the current state of the resource that the original request created, by sending a GET to the recorded
/// response's Location with the client's credentials. The returned response has the new body, but the recorded status
/// and Location. Returns nullopt if the recorded response is not a 2xx with a Location on the same upstream, or if the
/// GET does not return 200.
Task<std::optional<codec::BufferedResponse>> fetch_current_state(const proxy::RequestContext& request,
                                                                 const core::Record& record);

}  // namespace oncegate::idempotency
