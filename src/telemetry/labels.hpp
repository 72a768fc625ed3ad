#pragma once
// The enumerations that are labels of metrics. Their names also appear in logs and spans.

#include <cstdint>

#include "base/enum_names.hpp"

namespace oncegate::telemetry {

/// The `outcome` label of metrics and logs.
BOOST_DEFINE_FIXED_ENUM_CLASS(Outcome, std::uint8_t, forwarded, replayed, refreshed, in_flight, key_reused,
                              credentials_mismatch, key_missing, key_invalid, key_expired, principal_missing,
                              unauthorized, accepted, outcome_unknown, not_replayable, store_unavailable, route_changed,
                              bad_gateway, timeout, passthrough, rejected);

BOOST_DEFINE_FIXED_ENUM_CLASS(DeliveryResult, std::uint8_t, delivered, rescheduled, superseded, undelivered);
BOOST_DEFINE_FIXED_ENUM_CLASS(UpstreamFailure, std::uint8_t, connect, reset, timeout, malformed, no_server, pool_full);
BOOST_DEFINE_FIXED_ENUM_CLASS(HandshakeStage, std::uint8_t, tls, proxy_header);

}  // namespace oncegate::telemetry
