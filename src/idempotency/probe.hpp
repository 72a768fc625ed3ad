#pragma once
// Implements the outcome probe of `unknown_outcome: ask`: a GET request to the `ask.get` URL, which asks the upstream
// whether it executed an earlier attempt.

#include "core/record/classify.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

struct ProbeResponse {
    core::ProbeResult result = core::ProbeResult::inconclusive;
    codec::BufferedResponse response;
};

/// Requests the `ask.get` URL to find out whether the upstream executed the request with `key`. `age` is the time since
/// that attempt ended. If the result is inconclusive, logs the cause.
Task<ProbeResponse> probe_outcome(const proxy::RequestContext& request, std::string_view key,
                                  std::chrono::milliseconds age);

}  // namespace oncegate::idempotency
