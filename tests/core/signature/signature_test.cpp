// Tests webhook signatures against published vectors.
// tests/system/delivery/signature_test.py uses the vendors' libraries.

#include "core/signature/signature.hpp"

#include <algorithm>

#include "core/policy/presets.hpp"
#include "support/catch.hpp"

namespace signature_test {

using namespace oncegate::core;
using namespace std::chrono_literals;
using oncegate::http::Fields;

constexpr std::chrono::sys_seconds sent_at{1614265330s};

SignatureRule signature_rule(std::string_view scheme) {
    return *std::ranges::find(signature_schemes(), scheme, &SignatureRule::scheme);
}

TEST_CASE("the Standard Webhooks test vector is valid up to the tolerance in both directions") {
    const auto rule = signature_rule("standard-webhooks");
    const auto secrets = parse_signature_secrets(rule, "AAAA\nwhsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n");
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
    auto rule = signature_rule("hmac");
    rule.algorithm = "sha1";
    rule.payload = *parse_payload_template("what {header:X-Verb} ya {header:X-Absent}{body}");
    CHECK(payload_template(rule.payload) == "what {header:X-Verb} ya {header:X-Absent}{body}");
    Fields fields{{"X-Verb", "do"}, {"X-Signature", "EFFCDF6AE5EB2FA2D27416D5F184DF9C259A7C79"}};
    CHECK(verify_signature(rule, {"Jefe"}, fields, "want for nothing?", sent_at).has_value());
    fields.set("X-Verb", "did");
    CHECK(verify_signature(rule, {"Jefe"}, fields, "want for nothing?", sent_at).has_error());
}

TEST_CASE("a Stripe signature needs exactly one timestamp and the v1 scheme") {
    const auto rule = signature_rule("stripe");
    for (const auto* value : {"v1=00", "t=,v1=00", "t=1614265330,v0=00", "t=1614265330,t=1614265330,v1=00"}) {
        CAPTURE(value);
        CHECK(check_signature_headers(rule, Fields{{"Stripe-Signature", value}}, sent_at).has_error());
    }
}

TEST_CASE("a renewed signature is valid for its body and secret only") {
    for (const auto& rule : signature_schemes()) {
        CAPTURE(rule.scheme);
        Fields fields{{"webhook-id", "m1"}};
        renew_signature(rule, {"a", "b"}, fields, "body", sent_at);
        CHECK(verify_signature(rule, {"a"}, fields, "body", sent_at).has_value());
        CHECK(verify_signature(rule, {"a"}, fields, "other", sent_at).has_error());
        CHECK(verify_signature(rule, {"c"}, fields, "body", sent_at).has_error());
    }
}

TEST_CASE("the hash of the signed content depends on the signed ID and the body, but not on the time") {
    const auto rule = signature_rule("svix");
    const auto hash = [&](const char* id, const char* body, std::chrono::sys_seconds now) {
        Fields fields{{"svix-id", id}};
        renew_signature(rule, {"a"}, fields, body, now);
        return verify_signature(rule, {"a"}, fields, body, now).value();
    };
    CHECK(hash("m1", "body", sent_at) == hash("m1", "body", sent_at + 1h));
    CHECK(hash("m1", "body", sent_at) != hash("m2", "body", sent_at));
    CHECK(hash("m1", "body", sent_at) != hash("m1", "other", sent_at));
}

TEST_CASE("a secret is decoded as configured") {
    SignatureRule rule;
    CHECK(parse_signature_secrets(rule, "whsec_4A65").value().front() == "whsec_4A65");
    rule.secret_encoding = SignatureRule::Encoding::hex;
    CHECK(parse_signature_secrets(rule, "4A656665").value().front() == "Jefe");
    CHECK(parse_signature_secrets(rule, "4A6").has_error());
}

TEST_CASE("a key or scope is signed only if all of its parts are") {
    auto policy = *preset("webhook");
    const auto stripe = signature_rule("stripe");
    CHECK(signs_key(signature_rule("standard-webhooks"), policy.key));
    CHECK_FALSE(signs_key(stripe, policy.key));
    policy.key.from = {{{KeyLocation::Kind::json, "/id"}}};
    CHECK(signs_key(stripe, policy.key));
    policy.key.from.push_back({{KeyLocation::Kind::query, "id"}});
    CHECK_FALSE(signs_key(stripe, policy.key));
    policy.scope = {{ScopePart::Kind::route, "", false}};
    CHECK(signs_scope(stripe, policy.scope));
    policy.scope.push_back({ScopePart::Kind::path, "", false});
    CHECK_FALSE(signs_scope(stripe, policy.scope));
}

}  // namespace signature_test
