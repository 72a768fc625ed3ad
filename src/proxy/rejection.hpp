#pragma once
// The error type of request handling: the response that the client gets instead of the upstream's.

#include "codec/fetch.hpp"
#include "core/policy/problem.hpp"
#include "telemetry/request_info.hpp"

namespace oncegate::proxy {

struct Rejection {
    core::Problem problem;
    /// The authorization service's own response. If present, it is sent instead of the problem.
    std::shared_ptr<codec::BufferedResponse> response = nullptr;
};

/// Returns a rejection with a problem of `kind`. Overload and store errors ask the client to retry after one second.
Rejection rejection(core::ProblemKind kind, std::string_view detail = {}, std::optional<int> status = std::nullopt);

/// Returns the value of the `outcome` label in metrics and logs for a request that failed with the error `kind`.
telemetry::Outcome outcome_of(core::ProblemKind kind);

}  // namespace oncegate::proxy
