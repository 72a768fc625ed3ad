#pragma once
// The enumerations that are labels of metrics, and their names in metrics, logs and spans. An enumerator without a name
// is a compile error, and the number of counters follows from the names.

#include <array>
#include <cstdint>
#include <string_view>

#include "core/credentials/identity_lookup.hpp"
#include "store/operation.hpp"

namespace oncegate::telemetry {

/// The `outcome` label of metrics and logs.
enum class Outcome : std::uint8_t {
    forwarded,
    replayed,
    refreshed,
    in_flight,
    key_reused,
    credentials_mismatch,
    key_missing,
    key_invalid,
    key_expired,
    principal_missing,
    unauthorized,
    accepted,
    outcome_unknown,
    not_replayable,
    store_unavailable,
    route_changed,
    bad_gateway,
    timeout,
    passthrough,
    rejected,
};

enum class DeliveryResult : std::uint8_t { delivered, rescheduled, superseded, undelivered };
enum class UpstreamFailure : std::uint8_t { connect, reset, timeout, malformed, no_server, pool_full };
enum class HandshakeStage : std::uint8_t { tls, proxy_header };

#pragma GCC diagnostic push
#pragma GCC diagnostic error "-Wswitch"

constexpr std::string_view name_of(Outcome label) {
    using enum Outcome;
    switch (label) {
        case forwarded: return "forwarded";
        case replayed: return "replayed";
        case refreshed: return "refreshed";
        case in_flight: return "in_flight";
        case key_reused: return "key_reused";
        case credentials_mismatch: return "credentials_mismatch";
        case key_missing: return "key_missing";
        case key_invalid: return "key_invalid";
        case key_expired: return "key_expired";
        case principal_missing: return "principal_missing";
        case unauthorized: return "unauthorized";
        case accepted: return "accepted";
        case outcome_unknown: return "outcome_unknown";
        case not_replayable: return "not_replayable";
        case store_unavailable: return "store_unavailable";
        case route_changed: return "route_changed";
        case bad_gateway: return "bad_gateway";
        case timeout: return "timeout";
        case passthrough: return "passthrough";
        case rejected: return "rejected";
    }
    return {};
}

constexpr std::string_view name_of(DeliveryResult label) {
    using enum DeliveryResult;
    switch (label) {
        case delivered: return "delivered";
        case rescheduled: return "rescheduled";
        case superseded: return "superseded";
        case undelivered: return "undelivered";
    }
    return {};
}

constexpr std::string_view name_of(core::LookupResult label) {
    using enum core::LookupResult;
    switch (label) {
        case identified: return "identified";
        case unauthorized: return "unauthorized";
        case unavailable: return "unavailable";
        case unusable: return "unusable";
    }
    return {};
}

constexpr std::string_view name_of(UpstreamFailure label) {
    using enum UpstreamFailure;
    switch (label) {
        case connect: return "connect";
        case reset: return "reset";
        case timeout: return "timeout";
        case malformed: return "malformed";
        case no_server: return "no_server";
        case pool_full: return "pool_full";
    }
    return {};
}

constexpr std::string_view name_of(HandshakeStage label) {
    using enum HandshakeStage;
    switch (label) {
        case tls: return "tls";
        case proxy_header: return "proxy_header";
    }
    return {};
}

constexpr std::string_view name_of(store::StoreError::Kind label) {
    using enum store::StoreError::Kind;
    switch (label) {
        case unreachable: return "unreachable";
        case timeout: return "timeout";
        case overloaded: return "overloaded";
        case rejected: return "refused";
        case unreadable: return "unreadable";
        case incompatible: return "incompatible";
        case locked: return "locked";
    }
    return {};
}

#pragma GCC diagnostic pop

/// Returns the number of enumerators, which must be numbered consecutively from 0.
template <class Label>
constexpr std::size_t label_count() {
    std::size_t count = 0;
    while (!name_of(static_cast<Label>(count)).empty()) ++count;
    return count;
}

/// Returns the names of all enumerators, in their order.
template <class Label>
constexpr auto label_names() {
    std::array<std::string_view, label_count<Label>()> names{};
    for (std::size_t i = 0; i < names.size(); ++i) names[i] = name_of(static_cast<Label>(i));
    return names;
}

inline constexpr auto outcome_names = label_names<Outcome>();

}  // namespace oncegate::telemetry
