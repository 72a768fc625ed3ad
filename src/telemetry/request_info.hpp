#pragma once
// The data that the access log, metrics and spans report for one request. Handlers fill it in, and the dispatcher or
// the delivery job logs it when the request ends.

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "core/record/summary.hpp"
#include "telemetry/labels.hpp"
#include "telemetry/timings.hpp"
#include "telemetry/trace_context.hpp"

namespace oncegate::telemetry {

struct RequestInfo {
    /// The time at which the request head arrived or the background work began.
    std::chrono::steady_clock::time_point start = base::SteadyClock::now();
    std::string_view route;   ///< Points into the configuration. Empty if no route matched.
    std::string_view method;  ///< Points into the request head, as does `path`.
    std::string_view path;    ///< Excludes the query, which may contain secrets.
    Outcome outcome = Outcome::rejected;
    int status = 0;  ///< The response status, or 0 if no response was started.
    std::optional<unsigned> grpc_status;
    std::string key_hash;        ///< A keyed hash of the scope and the idempotency key.
    std::string key;             ///< Set only with `log.keys: plain`.
    std::size_t key_digest = 0;  ///< The std::hash of the key alone. It is never logged.
    std::string fingerprint;     ///< A short identifier of the request fingerprint.
    std::uint32_t attempt = 0;   ///< The attempt number, or 0 if there was no attempt.
    bool replayed = false;
    bool reached_no_server = false;   ///< The latest response was from a gateway that had reached no server.
    std::optional<Outcome> would_be;  ///< With `mode: observe`, the outcome if the policy had been enforced.
    std::string_view delivery;        ///< The result of a background delivery. Empty for client requests.
    std::string_view repeat;          ///< What had happened to the equal write that this one repeats, if any.
    std::uint64_t bytes_in = 0;
    std::uint64_t bytes_out = 0;
    std::chrono::nanoseconds total{0};
    Timings upstream;
    Timings store;
    Timings authorization;
    Tracing tracing;
    std::string client;
    std::vector<core::Label> labels;   ///< Set only with `log.keys: plain`.
    std::string differing_credential;  ///< The name that caused a credentials mismatch, such as "cookie:session".
    std::string rejection;             ///< Why Oncegate refused or failed the request, or empty.
};

}  // namespace oncegate::telemetry
