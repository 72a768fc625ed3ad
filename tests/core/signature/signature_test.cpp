// Tests webhook signatures against published vectors. tests/system/signature_test.py uses the vendors' libraries.

#include "core/signature/signature.hpp"

#include "core/policy/presets.hpp"
#include "support/catch.hpp"

namespace signature_test {

using namespace oncegate::core;
using namespace std::chrono_literals;
using oncegate::http::Fields;

constexpr std::chrono::sys_seconds sent_at{1614265330s};

TEST_CASE("the Standard Webhooks test vector is valid up to the tolerance in both directions") {
    const auto rule = signature_rule(SignatureScheme::standard_webhooks);
    const auto secrets = parse_signature_secrets(rule.scheme, "AAAA\nwhsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n");
    REQUIRE(secrets.has_value());
    const Fields fields{{"webhook-id", "msg_p5jXN8AQM9LWM0D4loKWxJek"},
                        {"webhook-timestamp", "1614265330"},
                        {"webhook-signature", "v1a,AAAA v1,AAAA v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="}};
    for (const auto offset : {-301s, -300s, 300s, 301s}) {
        CHECK(verify_signature(rule, *secrets, fields, R"({"test": 2432232314})", sent_at + offset).has_value() ==
              (std::chrono::abs(offset) == 300s));
    }
}

TEST_CASE("the hmac scheme accepts test case 2 of RFC 2202 in upper case") {
    auto rule = signature_rule(SignatureScheme::hmac);
    rule.algorithm = "sha1";
    rule.payload = *parse_payload_template("what {header:X-Verb} ya {header:X-Absent}{body}");
    CHECK(payload_template(rule.payload) == "what {header:X-Verb} ya {header:X-Absent}{body}");
    Fields fields{{"X-Verb", "do"}, {"X-Signature", "EFFCDF6AE5EB2FA2D27416D5F184DF9C259A7C79"}};
    CHECK(verify_signature(rule, {"Jefe"}, fields, "want for nothing?", sent_at).has_value());
    fields.set("X-Verb", "did");
    CHECK(verify_signature(rule, {"Jefe"}, fields, "want for nothing?", sent_at).has_error());
}

TEST_CASE("a Stripe signature needs exactly one timestamp and the v1 scheme") {
    const auto rule = signature_rule(SignatureScheme::stripe);
    for (const auto* value : {"v1=00", "t=,v1=00", "t=1614265330,v0=00", "t=1614265330,t=1614265330,v1=00"}) {
        CAPTURE(value);
        CHECK(check_signature_headers(rule, Fields{{"Stripe-Signature", value}}, sent_at).has_error());
    }
}

TEST_CASE("a renewed signature is valid for its body and secret only") {
    for (const auto scheme : {SignatureScheme::standard_webhooks, SignatureScheme::stripe, SignatureScheme::github,
                              SignatureScheme::shopify}) {
        const auto rule = signature_rule(scheme);
        Fields fields{{"webhook-id", "m1"}};
        renew_signature(rule, {"a", "b"}, fields, "body", sent_at);
        CHECK(verify_signature(rule, {"a"}, fields, "body", sent_at).has_value());
        CHECK(verify_signature(rule, {"a"}, fields, "other", sent_at).has_error());
        CHECK(verify_signature(rule, {"c"}, fields, "body", sent_at).has_error());
    }
}

TEST_CASE("a signature covers the identity only if the key and the whole scope are signed") {
    auto policy = *preset("webhook");
    const auto stripe = signature_rule(SignatureScheme::stripe);
    CHECK(signature_covers_identity(signature_rule(SignatureScheme::standard_webhooks), policy));
    CHECK_FALSE(signature_covers_identity(stripe, policy));
    policy.key.from.front().front() = {KeyLocation::Kind::json, "/id"};
    CHECK_FALSE(signature_covers_identity(stripe, policy));
    policy.key.required = KeyRule::Required::yes;
    CHECK(signature_covers_identity(stripe, policy));
    policy.scope.push_back({ScopePart::Kind::path, "", false});
    CHECK_FALSE(signature_covers_identity(stripe, policy));
}

}  // namespace signature_test
