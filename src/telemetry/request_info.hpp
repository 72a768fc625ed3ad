#pragma once
// What became of one request: the values that metrics and access log are made of. Filled on the way, written in one
// place: by the session, or by the delivery of a request without its client.

#include <array>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "telemetry/timings.hpp"
#include "telemetry/trace_context.hpp"

namespace oncegate::telemetry {

/// The `outcome` label of metrics and logs.
enum class Outcome : std::uint8_t {
    forwarded,
    replayed,
    refreshed,
    in_flight,
    key_reused,
    key_missing,
    key_invalid,
    key_expired,
    principal_missing,
    unauthorized,
    accepted,
    outcome_unknown,
    not_replayable,
    store_unavailable,
    bad_gateway,
    timeout,
    passthrough,
    rejected,
};

inline constexpr std::array<std::string_view, 18> outcome_names{
    "forwarded",      "replayed",          "refreshed",         "in_flight",    "key_reused",  "key_missing",
    "key_invalid",    "key_expired",       "principal_missing", "unauthorized", "accepted",    "outcome_unknown",
    "not_replayable", "store_unavailable", "bad_gateway",       "timeout",      "passthrough", "rejected"};

constexpr std::string_view name_of(Outcome outcome) { return outcome_names[static_cast<std::size_t>(outcome)]; }

struct RequestInfo {
    std::string_view route;   ///< of the configuration, which outlives the report; empty: no route
    std::string_view method;  ///< of the request head, like the path
    std::string_view path;    ///< without the query, which may hold secrets
    Outcome outcome = Outcome::rejected;
    int status = 0;             ///< as sent; 0: the client was gone before anything was sent
    std::string key_hash;       ///< keyed hash over scope and key
    std::string key;            ///< filled with `log.keys: plain` only
    std::string fingerprint;    ///< first digits
    std::uint32_t attempt = 0;  ///< 0: none was made
    bool replayed = false;
    std::optional<Outcome> would_be;  ///< in shadow mode: what the request would have got
    std::string_view delivery;        ///< of a request that was sent without its client: what became of it
    std::uint64_t bytes_in = 0;
    std::uint64_t bytes_out = 0;
    std::chrono::nanoseconds total{0};
    Timings upstream;
    Timings store;
    Timings authorization;
    Tracing tracing;
    std::string client;
    std::string rejection;  ///< what the client was told in particular, when it was refused
};

}  // namespace oncegate::telemetry
