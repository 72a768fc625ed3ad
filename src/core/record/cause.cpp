#include "core/record/cause.hpp"

#include <algorithm>
#include <array>

#include "base/result.hpp"
#include "core/policy/grpc.hpp"

namespace oncegate::core {

namespace {

struct CauseDescription {
    Cause::Kind kind;
    std::string_view text;
};

constexpr auto cause_descriptions = std::to_array<CauseDescription>({
    {Cause::Kind::none, ""},
    {Cause::Kind::other, ""},
    {Cause::Kind::unreachable, "the upstream could not be reached"},
    {Cause::Kind::pool_full, "the connection pool was full"},
    {Cause::Kind::broken, "the upstream connection failed after the request was sent"},
    {Cause::Kind::timeout, "the upstream timed out"},
    {Cause::Kind::status, "the upstream returned status "},
    {Cause::Kind::grpc_status, "the upstream's gRPC status was "},
    {Cause::Kind::lease_expired, "lease expired"},
    {Cause::Kind::no_owner, "no owner: the previous process ended during this request"},
    {Cause::Kind::claim_failed, "store error while claiming the key"},
    {Cause::Kind::probe_pending, "outcome probe found no result, but the upstream may still be processing the request"},
    {Cause::Kind::probe_failed, "outcome probe could not determine whether the upstream executed the request"},
    {Cause::Kind::no_store, "the response has Cache-Control: no-store"},
    {Cause::Kind::too_large, "the response is larger than record.body_limit, or its body could not be stored"},
    {Cause::Kind::superseded, "dropped: a newer message for the same entity was already sent"},
    {Cause::Kind::resolved, "resolved by an operator"},
    {Cause::Kind::waiting, "waiting for an earlier message of the same entity"},
    {Cause::Kind::next_in_order, "no earlier message is queued"},
    {Cause::Kind::sending, "delivery started, but no result was recorded"},
    {Cause::Kind::no_effect, "the last attempt had no effect"},
    {Cause::Kind::requeued,
     "the request was returned to the delivery queue before this attempt was sent to the upstream"},
    {Cause::Kind::busy, "delivery postponed because another attempt to send this request was in progress"},
    {Cause::Kind::backlog, "delivery postponed because too many requests were waiting for the upstream"},
    {Cause::Kind::route_missing, "the route was removed or no longer stores requests"},
    {Cause::Kind::unreadable, "the stored request cannot be decoded"},
    {Cause::Kind::token_conflict, "an equal request used the key with another token"},
    {Cause::Kind::redelivered, "redelivery requested by an operator"},
    {Cause::Kind::resent, "the sender resent the message"},
    {Cause::Kind::order_check, "the request was returned to the delivery queue before its order was checked"},
    {Cause::Kind::passed, "a newer message for the same entity has passed it"},
});

const CauseDescription& description_of(Cause::Kind kind) {
    const auto* found = std::ranges::find(cause_descriptions, kind, &CauseDescription::kind);
    base::require(found != cause_descriptions.end(), "every kind of cause needs a description");
    return *found;
}

}  // namespace

bool Cause::is_timeout() const {
    if (kind == Kind::grpc_status) return grpc_status_name(status) == "DEADLINE_EXCEEDED";
    return kind == Kind::timeout || status == 504 || status == 524;
}

Cause::Kind cause_kind(std::string_view name) {
    return base::parse_enum<Cause::Kind>(name).value_or(Cause::Kind::other);
}

std::string cause_text(const Cause& cause) {
    std::string text(description_of(cause.kind).text);
    if (cause.kind == Cause::Kind::status) text += std::to_string(cause.status);
    if (cause.kind == Cause::Kind::grpc_status) text += grpc_status_name(cause.status);
    if (!text.empty() && !cause.note.empty()) text += ": ";
    return text + cause.note;
}

}  // namespace oncegate::core
