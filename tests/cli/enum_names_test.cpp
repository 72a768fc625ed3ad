// Lists the names of enumerators that are stored or exported, so that renaming an enumerator cannot change one by
// accident. It is in this folder because it covers every layer.

#include "base/enum_names.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "async/budget.hpp"
#include "cli/keys/bulk.hpp"
#include "config/config.hpp"
#include "core/credentials/identity_lookup.hpp"
#include "observe/classify.hpp"
#include "store/operation.hpp"
#include "support/catch.hpp"
#include "telemetry/labels.hpp"

namespace oncegate::enum_names_test {
namespace {

template <class Enum>
std::string names() {
    for (std::size_t index = 0; index < base::enum_names<Enum>.size(); ++index) {
        const auto value = static_cast<Enum>(index);
        CHECK(base::parse_enum<Enum>(base::name_of(value)) == value);
    }
    CHECK_FALSE(base::parse_enum<Enum>("from_a_later_version"));
    return fmt::to_string(fmt::join(base::enum_names<Enum>, " "));
}

TEST_CASE("the names of enumerators that records store are unchanged") {
    CHECK(names<core::State>() == "in_flight unknown completed not_replayable tombstone");
    CHECK(names<core::FingerprintPart::Kind>() == "method path query header body json host operation");
    CHECK(names<core::BodyComparison>() == "auto bytes json");
    // The first name is empty.
    CHECK(names<core::Cause::Kind>() ==
          " other unreachable pool_full broken timeout status grpc_status lease_expired no_owner claim_failed "
          "probe_pending probe_failed no_store too_large superseded resolved waiting next_in_order sending no_effect "
          "requeued busy backlog route_missing unreadable token_conflict redelivered resent order_check passed");
}

TEST_CASE("the names of enumerators in the configuration and the admin API are unchanged") {
    CHECK(names<core::Mode>() == "enforce observe off");
    CHECK(names<core::KeySyntax>() == "string bare any");
    CHECK(names<core::KeyLocation::Kind>() == "header query json form signed_content");
    CHECK(names<core::CredentialKind>() == "header cookie query client_cert");
    CHECK(names<core::CallerIdentity>() == "unknown static_token");
    CHECK(names<core::InFlightRule::Action>() == "reject wait");
    CHECK(names<core::UnknownOutcomeRule>() == "hold ask retry fail");
    CHECK(names<core::ReplayRule::Content>() == "stored refresh");
    CHECK(names<core::ReplayRule::Date>() == "original now");
    CHECK(names<core::AfterTtl>() == "execute reject");
    CHECK(names<core::StoreDown>() == "reject pass");
    CHECK(names<core::Delivery>() == "sync async");
    CHECK(names<config::AdminRole>() == "metrics read write");
    CHECK(names<config::Log::Level>() == "debug info warning error");
    CHECK(names<cli::BulkAction>() == "release redeliver");
}

TEST_CASE("the names of enumerators in metrics and logs are unchanged") {
    CHECK(names<telemetry::Outcome>() ==
          "forwarded replayed refreshed in_flight key_reused credentials_mismatch key_missing key_invalid key_expired "
          "principal_missing unauthorized accepted outcome_unknown not_replayable store_unavailable route_changed "
          "bad_gateway timeout passthrough rejected");
    CHECK(names<telemetry::DeliveryResult>() == "delivered rescheduled superseded undelivered");
    CHECK(names<telemetry::UpstreamFailure>() == "connect reset timeout malformed no_server pool_full");
    CHECK(names<telemetry::HandshakeStage>() == "tls proxy_header");
    CHECK(names<core::LookupResult>() == "identified unauthorized unavailable unusable");
    CHECK(names<store::StoreError::Kind>() == "unreachable timeout overloaded refused unreadable incompatible locked");
    CHECK(names<async::Resource>() == "connections in_flight memory spool storage");
    CHECK(names<observe::Cause>() == "disconnected timed_out failed running succeeded");
}

}  // namespace
}  // namespace oncegate::enum_names_test
