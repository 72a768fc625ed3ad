#pragma once
// Sends the outcome probe (`unknown_outcome: ask`).

#include "codec/fetch.hpp"
#include "core/record/classify.hpp"
#include "idempotency/identity.hpp"

namespace oncegate::idempotency {

struct ProbeResponse {
    core::ProbeResult result = core::ProbeResult::inconclusive;
    codec::BufferedResponse response;  ///< the response to record if the result is `done`
    std::string cause = {};            ///< explains an inconclusive result to operators
};

/// Requests the `ask.get` URL to find out whether the upstream executed the request of the `unknown` record. The caller
/// must have taken over that record. If the result is inconclusive, logs the cause.
Task<ProbeResponse> probe_outcome(store::Store& store, const KeyedRequest& keyed, const core::Record& record);

}  // namespace oncegate::idempotency
