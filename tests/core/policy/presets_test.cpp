// Checks each preset against a table of expected values. Settings that are not in the table must have their defaults.

#include "core/policy/presets.hpp"

#include "support/catch.hpp"

namespace policy_presets_test {

using namespace oncegate::core;
using namespace std::chrono_literals;

namespace {

StatusSet default_free_statuses() {
    return StatusSet{307, 308, 401, 403, 407, 409, 419, 421, 423, 425, 429}.add_conditional({408, 503, 529});
}
StatusSet non_success_statuses() { return StatusSet().add_assumed(300, 599); }
KeyLocation header(const char* name) { return {KeyLocation::Kind::header, name}; }

struct Row {
    const char* name;
    std::vector<std::vector<KeyLocation>> from;
    KeySyntax syntax;
    std::size_t max_length;
    bool required;
    StatusSet free_statuses;
    StatusSet unknown_statuses;
    int mismatch_status;
    milliseconds wait;  // Zero means that a concurrent duplicate gets 409 immediately.
    milliseconds ttl;
    milliseconds lease;
    UnknownOutcomeRule unknown_outcome;
};

const std::vector<Row>& table() {
    const auto key = std::vector<std::vector<KeyLocation>>{{header("Idempotency-Key")}};
    std::vector<std::vector<KeyLocation>> sdk_keys;
    for (const auto* name :
         {"Idempotency-Key", "X-Idempotency-Key", "Idempotence-Key", "Chargebee-Idempotency-Key", "Cko-Idempotency-Key",
          "PayPal-Request-Id", "X-Amzn-Client-Token", "Repeatability-Request-ID", "X-Trigger-Request-Idempotency-Key"})
        sdk_keys.push_back({header(name)});
    const bool yes = true;
    const bool no = false;
    const StatusSet gateway{502, 504, 520, 522, 524};
    const auto client_errors = StatusSet().add_assumed(307, 308).add_assumed(400, 499).add_conditional({503, 529});
    using Kind = KeyLocation::Kind;
    static const std::vector<Row> rows{
        {"default", key, KeySyntax::any, 255, yes, default_free_statuses(), gateway, 422, 0s, 24h, 60s,
         UnknownOutcomeRule::hold},
        {"ietf", key, KeySyntax::string, 255, yes, default_free_statuses(), gateway, 422, 0s, 24h, 60s,
         UnknownOutcomeRule::hold},
        {"stripe-v1", key, KeySyntax::bare, 255, yes, StatusSet{307, 308, 401, 409, 429}.add_conditional({503, 529}),
         gateway, 400, 0s, 24h, 60s, UnknownOutcomeRule::fail},
        {"stripe-v2", key, KeySyntax::bare, 255, yes, client_errors, gateway, 400, 0s, 30 * 24h, 60s,
         UnknownOutcomeRule::hold},
        {"brandur", key, KeySyntax::any, 255, yes, default_free_statuses(), gateway, 409, 0s, 72h, 60s,
         UnknownOutcomeRule::hold},
        {"toss", key, KeySyntax::bare, 300, yes, default_free_statuses(), gateway, 422, 0s, 15 * 24h, 60s,
         UnknownOutcomeRule::hold},
        {"aws-client-token",
         {{{Kind::query, "ClientToken"}}, {{Kind::form, "ClientToken"}}},
         KeySyntax::bare,
         64,
         yes,
         client_errors,
         gateway,
         400,
         5s,
         24h,
         60s,
         UnknownOutcomeRule::hold},
        {"webhook",
         {{header("webhook-id")}},
         KeySyntax::bare,
         255,
         no,
         non_success_statuses(),
         {},
         422,
         0s,
         5 * 24h,
         60s,
         UnknownOutcomeRule::retry},
        {"cloudevents",
         {{header("ce-source"), header("ce-id")}, {{Kind::json, "/source"}, {Kind::json, "/id"}}},
         KeySyntax::bare,
         255,
         yes,
         non_success_statuses(),
         {},
         422,
         0s,
         7 * 24h,
         60s,
         UnknownOutcomeRule::retry},
        {"grpc",
         {{header("Idempotency-Key")}},
         KeySyntax::bare,
         255,
         yes,
         {401, 403},
         gateway,
         422,
         0s,
         24h,
         60s,
         UnknownOutcomeRule::hold},
        {"lenient", sdk_keys, KeySyntax::any, 255, no, default_free_statuses(), gateway, 422, 5s, 24h, 60s,
         UnknownOutcomeRule::hold},
    };
    return rows;
}

}  // namespace

TEST_CASE("each preset has its documented values") {
    for (const auto& row : table()) {
        DYNAMIC_SECTION(row.name) {
            const auto policy = preset(row.name);
            REQUIRE(policy);
            CHECK(policy->preset == row.name);
            CHECK(policy->key.from == row.from);
            CHECK(policy->key.syntax == row.syntax);
            CHECK(policy->key.max_length == row.max_length);
            CHECK(policy->key.required == row.required);
            CHECK(policy->record.free_statuses == row.free_statuses);
            CHECK(policy->record.unknown_statuses == row.unknown_statuses);
            CHECK(policy->fingerprint.mismatch_status == row.mismatch_status);
            CHECK((policy->in_flight.action == InFlightRule::Action::wait) == (row.wait > 0s));
            CHECK(policy->in_flight.wait == row.wait);
            CHECK(policy->ttl == row.ttl);
            CHECK(policy->lease == row.lease);
            CHECK(policy->unknown_outcome == row.unknown_outcome);
        }
    }
}

TEST_CASE("presets leave unrelated settings at their defaults") {
    for (const auto& name : preset_names()) {
        DYNAMIC_SECTION(name) {
            const auto policy = preset(name);
            REQUIRE(policy);
            CHECK(policy->mode == Mode::enforce);
            CHECK(policy->scope.empty());  // The configuration loader sets the scope.
            CHECK(policy->key.pattern == nullptr);
            CHECK(policy->key.pattern_text.empty());
            CHECK_FALSE(policy->key.reject_personal_data);
            CHECK(policy->fingerprint.body == BodyComparison::automatic);
            CHECK(policy->fingerprint.ignore.empty());
            CHECK_FALSE(policy->record.upstream_decides);
            CHECK(policy->record.body_limit == 64U * 1024 * 1024);
            CHECK(policy->record.exclude_headers.empty());
            CHECK_FALSE(policy->record.respect_no_store);
            CHECK(policy->replay.exclude_headers.empty());
            CHECK(policy->after_ttl == AfterTtl::execute);
            CHECK(policy->tombstone == 0s);
            CHECK(policy->store_down == StoreDown::reject);
            CHECK(policy->documentation.empty());
        }
    }
}

TEST_CASE("all presets except webhook and cloudevents use the default fingerprint") {
    const std::vector<FingerprintPart> all{{FingerprintPart::Kind::method, {}, false},
                                           {FingerprintPart::Kind::host, {}, false},
                                           {FingerprintPart::Kind::path, {}, false},
                                           {FingerprintPart::Kind::query, {}, false},
                                           {FingerprintPart::Kind::header, "Content-Type", true},
                                           {FingerprintPart::Kind::operation, {}, false},
                                           {FingerprintPart::Kind::body, {}, false}};
    for (const auto* name :
         {"ietf", "stripe-v1", "stripe-v2", "brandur", "toss", "aws-client-token", "grpc", "lenient", "receipts"}) {
        INFO(name);
        CHECK(preset(name)->fingerprint.include == all);
        CHECK_FALSE(preset(name)->fingerprint.off);
    }
}

TEST_CASE("preset names must match exactly and the default is listed first") {
    CHECK(preset_names() == std::vector<std::string>{"default", "ietf", "stripe-v1", "stripe-v2", "brandur", "toss",
                                                     "aws-client-token", "webhook", "cloudevents", "grpc", "lenient",
                                                     "receipts"});
    CHECK_FALSE(preset("stripe"));
    CHECK_FALSE(preset(""));
    CHECK_FALSE(preset("IETF"));
}

TEST_CASE("the webhook preset fingerprints only the body and cloudevents disables the fingerprint") {
    CHECK(preset("webhook")->fingerprint.include ==
          std::vector<FingerprintPart>{{FingerprintPart::Kind::body, {}, false}});
    CHECK_FALSE(preset("webhook")->fingerprint.off);
    CHECK(preset("cloudevents")->fingerprint.off);
    CHECK(preset("webhook")->ttl >= 4 * 24h);
}

TEST_CASE("only the AWS preset sets replay.mode to 'refresh' and replay.date to 'now'") {
    for (const auto& name : preset_names()) {
        const bool aws = name == "aws-client-token";
        CHECK((preset(name)->replay.mode == ReplayRule::Content::refresh) == aws);
        CHECK((preset(name)->replay.date == ReplayRule::Date::now) == aws);
    }
}

}  // namespace policy_presets_test
