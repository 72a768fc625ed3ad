#pragma once
// `replay.mode: refresh`: a retry of a create request gets the current state of the created resource.

#include "core/record/record.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

/// Fetches the recorded Location with the client's credentials, and returns the result with the recorded status and
/// Location. Returns nullopt unless the record is a 2xx with a Location on the same upstream and the GET returns 200.
Task<std::optional<codec::BufferedResponse>> fetch_current_state(const proxy::RequestContext& request,
                                                                 const core::Record& record);

}  // namespace oncegate::idempotency
