#include "core/policy/presets.hpp"

#include <ranges>
#include <utility>

#include "core/key/syntax.hpp"

namespace oncegate::core {

namespace {

using std::chrono::seconds;
constexpr std::chrono::hours day{24};

KeyLocation in_header(std::string name) { return {KeyLocation::Kind::header, std::move(name)}; }
KeyLocation in_json(std::string pointer) { return {KeyLocation::Kind::json, std::move(pointer)}; }

/// Records only 2xx responses. Every other status releases the key, including 502 and 504 from an upstream gateway.
void record_success_only(Policy& policy) {
    policy.record.free_statuses = StatusSet().add_assumed(300, 599);
    policy.record.unknown_statuses = StatusSet();
}

/// Releases the key after every 4xx. A 5xx, or a redirect such as 303, may follow the effect, so it has its default
/// meaning.
void release_client_errors(Policy& policy) {
    policy.record.free_statuses = StatusSet().add_assumed(307, 308).add_assumed(400, 499).add_conditional({503, 529});
}

/// The draft requires a Structured Field String, but most SDKs send an unquoted key.
void ietf(Policy& policy) { policy.key.syntax = KeySyntax::string; }

/// The policy of `oncegate proxy`. Duplicates wait, because most HTTP clients treat 409 as a permanent error.
void lenient(Policy& policy) {
    policy.key.from.clear();
    for (const auto name : key_headers) policy.key.from.push_back({in_header(std::string(name))});
    policy.key.required = false;
    policy.in_flight = {.action = InFlightRule::Action::wait, .wait = seconds(5)};
}

void receipts(Policy& policy) {
    lenient(policy);
    enable_receipts(policy);
}

void stripe_v1(Policy& policy) {
    policy.key.syntax = KeySyntax::bare;
    policy.record.free_statuses = StatusSet{307, 308, 401, 409, 429}.add_conditional({503, 529});
    policy.fingerprint.mismatch_status = 400;
    policy.unknown_outcome = UnknownOutcomeRule::fail;
}

void stripe_v2(Policy& policy) {
    policy.key.syntax = KeySyntax::bare;
    release_client_errors(policy);
    policy.fingerprint.mismatch_status = 400;
    policy.ttl = 30 * day;
}

/// A file must also set `receipts: true`, which declares that the upstream can resume an operation.
void brandur(Policy& policy) {
    policy.fingerprint.mismatch_status = 409;
    policy.ttl = 3 * day;
}

void toss(Policy& policy) {
    policy.key.syntax = KeySyntax::bare;
    policy.key.max_length = 300;
    policy.ttl = 15 * day;
}

void aws_client_token(Policy& policy) {
    policy.key.from = {{{KeyLocation::Kind::query, "ClientToken"}}, {{KeyLocation::Kind::form, "ClientToken"}}};
    policy.key.syntax = KeySyntax::bare;
    policy.key.max_length = 64;
    policy.credentials.trusts_access_key_id = true;
    release_client_errors(policy);
    policy.fingerprint.mismatch_status = 400;
    policy.in_flight = {.action = InFlightRule::Action::wait, .wait = seconds(5)};
    policy.replay.mode = ReplayRule::Content::refresh;
    policy.replay.date = ReplayRule::Date::now;
}

/// Event brokers such as Pub/Sub issue a new token and other headers for a redelivery. Rejecting it would lose the
/// event if the outcome of the first delivery is unknown.
void allow_new_sender_token(Policy& policy) {
    policy.credentials.ignore = {{CredentialPart::Kind::header, "Authorization"},
                                 {CredentialPart::Kind::header, "*Client-Cert-Info"}};
    policy.credentials.largest_set = CredentialSet::recognized;
    policy.credentials.for_events = true;
}

void webhook(Policy& policy) {
    allow_new_sender_token(policy);
    policy.key.from = {{in_header("webhook-id")}};
    policy.key.syntax = KeySyntax::bare;
    policy.key.required = false;
    record_success_only(policy);
    policy.fingerprint.include = {{FingerprintPart::Kind::body, {}, false}};
    policy.ttl = 5 * day;
    policy.unknown_outcome = UnknownOutcomeRule::retry;
}

void cloudevents(Policy& policy) {
    allow_new_sender_token(policy);
    policy.key.from = {{in_header("ce-source"), in_header("ce-id")}, {in_json("/source"), in_json("/id")}};
    policy.key.syntax = KeySyntax::bare;
    record_success_only(policy);
    policy.fingerprint.off = true;
    policy.ttl = 7 * day;
    policy.unknown_outcome = UnknownOutcomeRule::retry;
}

/// Only UNAUTHENTICATED (401) and PERMISSION_DENIED (403) release the key. ABORTED (409) does not prove that a call
/// had no effect.
void grpc(Policy& policy) {
    policy.grpc = true;
    policy.key.syntax = KeySyntax::bare;
    policy.record.free_statuses = StatusSet{401, 403};
}

struct Preset {
    std::string_view name;
    void (*apply)(Policy&);
};

constexpr Preset presets[] = {
    {"default", [](Policy&) {}},
    {"ietf", ietf},
    {"stripe-v1", stripe_v1},
    {"stripe-v2", stripe_v2},
    {"brandur", brandur},
    {"toss", toss},
    {"aws-client-token", aws_client_token},
    {"webhook", webhook},
    {"cloudevents", cloudevents},
    {"grpc", grpc},
    {"lenient", lenient},
    {"receipts", receipts},
};

}  // namespace

void enable_receipts(Policy& policy) {
    policy.receipts = true;
    policy.unknown_outcome = UnknownOutcomeRule::retry;
    policy.lease = seconds(10);  // A lease that expires too early causes only another attempt.
}

void allow_repetition(Policy& policy) {
    if (policy.preset == "stripe-v1") policy.record.free_statuses.merge({503});
    if (policy.preset == "stripe-v2" || policy.preset == "aws-client-token") record_success_only(policy);
    if (policy.preset == "stripe-v2") policy.unknown_outcome = UnknownOutcomeRule::retry;
}

std::optional<Policy> preset(std::string_view name) {
    for (const auto& candidate : presets) {
        if (candidate.name != name) continue;
        Policy policy;
        policy.preset = candidate.name;
        candidate.apply(policy);
        return policy;
    }
    return std::nullopt;
}

std::vector<std::string> preset_names() {
    return presets | std::views::transform(&Preset::name) | std::ranges::to<std::vector<std::string>>();
}

}  // namespace oncegate::core
