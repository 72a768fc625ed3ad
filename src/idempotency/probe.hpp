#pragma once
// `unknown_outcome: ask`: queries the upstream for the outcome of an earlier attempt.

#include "core/record/classify.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

struct ProbeResponse {
    core::ProbeResult result = core::ProbeResult::inconclusive;
    codec::BufferedResponse response;
};

/// Sends the outcome probe for `key`. `age` is the age of its record. Logs the cause of an inconclusive result.
Task<ProbeResponse> probe_outcome(const proxy::RequestContext& request, std::string_view key,
                                  std::chrono::milliseconds age);

}  // namespace oncegate::idempotency
