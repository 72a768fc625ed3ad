#include "proxy/rejection.hpp"

#include "base/result.hpp"

namespace oncegate::proxy {

Rejection rejection(core::ProblemKind kind, std::string_view detail, std::optional<int> status) {
    auto problem = core::make_problem(kind, std::string(detail), status);
    if (kind == core::ProblemKind::overloaded || kind == core::ProblemKind::store_unavailable ||
        kind == core::ProblemKind::route_changed) {
        problem.retry_after = std::chrono::seconds(1);
    }
    return {std::move(problem)};
}

telemetry::Outcome outcome_of(core::ProblemKind kind) {
    using Kind = core::ProblemKind;
    using telemetry::Outcome;
    switch (kind) {
        case Kind::key_missing: return Outcome::key_missing;
        case Kind::key_invalid: return Outcome::key_invalid;
        case Kind::principal_missing: return Outcome::principal_missing;
        case Kind::key_reused: return Outcome::key_reused;
        case Kind::credentials_mismatch: return Outcome::credentials_mismatch;
        case Kind::in_flight: return Outcome::in_flight;
        case Kind::outcome_unknown: return Outcome::outcome_unknown;
        case Kind::not_replayable: return Outcome::not_replayable;
        case Kind::key_expired: return Outcome::key_expired;
        case Kind::store_unavailable: return Outcome::store_unavailable;
        case Kind::route_changed: return Outcome::route_changed;
        case Kind::upstream_unreachable:
        case Kind::upstream_failed: return Outcome::bad_gateway;
        case Kind::upstream_timeout: return Outcome::timeout;
        case Kind::unauthorized: return Outcome::unauthorized;
        case Kind::body_too_large:
        case Kind::head_too_large:
        case Kind::overloaded:
        case Kind::no_route:
        case Kind::bad_request: return Outcome::rejected;
    }
    base::fatal_error("invalid enumerator");
}

}  // namespace oncegate::proxy
