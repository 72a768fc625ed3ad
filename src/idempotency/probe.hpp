#pragma once
// `unknown_outcome: ask`: queries the upstream for the outcome of an earlier attempt.

#include "core/record/classify.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

struct ProbeResponse {
    core::ProbeResult result = core::ProbeResult::unclear;
    codec::BufferedResponse response;
};

/// Sends the policy's probe for `key`, whose record is `age` old, and logs why a result is unclear.
Task<ProbeResponse> probe_outcome(const proxy::RequestContext& request, std::string_view key,
                                  std::chrono::milliseconds age);

}  // namespace oncegate::idempotency
