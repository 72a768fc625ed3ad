// Tests which requests have the same credentials, and the `caller` and `cookie` scope parts.
#include "core/record/credentials.hpp"

#include "base/text/base64.hpp"
#include "core/record/caller.hpp"
#include "core/record/decide.hpp"
#include "support/catch.hpp"

namespace oncegate::core::credentials_test {
namespace {

using Kind = ScopePart::Kind;

std::optional<base::Digest> digest_for(const Policy& policy, const ScopeSource& source) {
    const auto scope = read_scope(policy.scope, source);
    REQUIRE(scope.has_value());
    const auto credentials = read_credentials(policy, *scope, source);
    if (!credentials) return std::nullopt;
    return credential_digest(*credentials, "k");
}

http::RequestHead post(http::Fields fields, std::string target = "/") {
    return {"POST", std::move(target), http::HttpVersion::http11, std::move(fields)};
}

bool same(const http::RequestHead& a, const http::RequestHead& b, const Policy& policy = {}) {
    return digest_for(policy, {"r", a}) == digest_for(policy, {"r", b});
}

http::RequestHead header(std::string_view name, std::string_view value) { return post({http::FieldView{name, value}}); }
http::RequestHead cookies(std::string_view value) { return header("Cookie", value); }
bool is_bound(std::string_view name, const Policy& policy = {}) {
    return !same(header(name, "a"), header(name, "b"), policy);
}

std::string jwt(std::string_view claims) {
    return "eyJhbGciOiJIUzI1NiJ9." + base::encode_base64(claims, base::Base64::url) + ".c2ln";
}

TEST_CASE("common authentication headers are credentials, and headers that vary between retries are not") {
    for (const auto* name : {"Authorization",
                             "Proxy-Authorization",
                             "Cookie",
                             "x-api-key",
                             "X_API_KEY",
                             "apikey",
                             "X-Goog-Api-Key",
                             "Ocp-Apim-Subscription-Key",
                             "Private-Token",
                             "X-Shopify-Access-Token",
                             "X-Session-ID",
                             "X-Forwarded-User",
                             "Cf-Access-Jwt-Assertion",
                             "X-Goog-IAP-JWT-Assertion",
                             "X-Amzn-Oidc-Data",
                             "X-Amzn-Oidc-Identity",
                             "X-MS-CLIENT-PRINCIPAL",
                             "X-Forwarded-Client-Cert",
                             "X-Userinfo",
                             "X-Endpoint-API-UserInfo",
                             "X-Access-Key-Id"}) {
        CAPTURE(name);
        CHECK(is_bound(name));
    }
    for (const auto* name :
         {"Idempotency-Key", "User-Agent", "X-Request-Id", "Stripe-Signature", "X-CSRF-Token", "DPoP"}) {
        CAPTURE(name);
        CHECK_FALSE(is_bound(name));
    }
    CHECK(same(header("X-Api-Key", "a"), header("x-api-key", "a")));
    CHECK_FALSE(same(header("X-Api-Key", "a"), header("Api-Key", "a")));
    Policy policy;
    policy.key.from[0][0].name = "Client-Token";
    CHECK_FALSE(is_bound("Client-Token", policy));
}

TEST_CASE("cookies are compared by name, except for well-known cookies that identify no caller") {
    CHECK(same(cookies("a=1; b=2"), cookies("b=2;a=1;")));
    CHECK(same(cookies("a=1; b=2"), post({{"cookie", "b=2"}, {"cookie", "a=1"}})));
    CHECK(same(cookies("a=1; _ga=1"), cookies("AWSALB=x==; a=1; _ga=2; _ga_X1=3")));
    CHECK_FALSE(same(cookies("a=1"), cookies("a=1; b=2")));
    CHECK_FALSE(same(cookies("a=1"), cookies("A=1")));
    CHECK_FALSE(same(cookies("a=1; a=2"), cookies("a=2; a=1")));
    CHECK_FALSE(same(cookies("_ga=1, s=a"), cookies("_ga=1, s=b")));
    CHECK_FALSE(same(cookies("_gateway_session=a"), cookies("_gateway_session=b")));
    CHECK_FALSE(same(cookies("AWSELBAuthSessionCookie-0=a"), cookies("AWSELBAuthSessionCookie-0=b")));
}

TEST_CASE("only a session cookie in the scope exempts unrelated cookies") {
    Policy policy;
    policy.scope = {{Kind::cookie, "session", true}};
    CHECK(same(cookies("session=a; theme=1"), cookies("session=a; theme=2"), policy));
    CHECK_FALSE(same(cookies("session=a; session.sig=1"), cookies("session=a; session.sig=2"), policy));
    for (const std::string others : {"session=a; account=", "session=a; .AspNetCore.Cookies="})
        CHECK_FALSE(same(cookies(others + "1"), cookies(others + "2"), policy));
    CHECK_FALSE(same(cookies("s=1"), cookies("s=2"), policy));
    policy.scope = {{Kind::cookie, "tenant", false}};
    CHECK_FALSE(same(cookies("tenant=a; s=1"), cookies("tenant=a; s=2"), policy));
    CHECK(read_scope(policy.scope, {"r", cookies("tenant=a; tenant=b")})->front().value == "a;b");
    CHECK(read_scope(policy.scope, {"r", cookies("tenant=; Tenant=a; xtenant=a")}).has_error());
}

TEST_CASE("API keys in the query and client certificates are credentials") {
    CHECK_FALSE(same(post({}, "/?api%5Fkey=a"), post({}, "/?api%5Fkey=b")));
    CHECK(same(post({}, "/?api_key=a&t=1"), post({}, "/?t=2&api_key=%61")));
    const auto padded = "/?" + std::string(20'000, '&');
    CHECK_FALSE(same(post({}, padded + "key=a"), post({}, padded + "key=b")));
    CHECK(digest_for({}, {"r", post({}), "", "uri:a"}) != digest_for({}, {"r", post({}), "", "uri:b"}));
}

TEST_CASE("credentials.include overrides credentials.ignore, which cannot exempt the token of a caller") {
    Policy policy;
    policy.credentials.ignore = {{CredentialPart::Kind::header, "*"}};
    policy.credentials.include = {{CredentialPart::Kind::header, "X-Pin*"}};
    CHECK(is_bound("X-Pin-Code", policy));
    CHECK_FALSE(is_bound("Authorization", policy));
    policy.scope = {{Kind::caller, "", false}};
    CHECK(is_bound("Authorization", policy));
}

TEST_CASE("a record is unbound only if the request has a verified identity in its scope") {
    const boost::json::object claims{{"iss", "i"}, {"sub", "a"}};
    const auto binds = [&](std::vector<ScopePart> scope) {
        Policy policy;
        policy.scope = std::move(scope);
        return digest_for(policy, {"r", header("Authorization", "t"), "", "uri:a", &claims}).has_value();
    };
    CHECK_FALSE(binds({{Kind::jwt, "sub", false}}));
    CHECK_FALSE(binds({{Kind::client_cert, "", false}}));
    CHECK(binds({{Kind::jwt, "iss", false}, {Kind::jwt, "missing", true}, {Kind::auth, "X-User", true}}));
    CHECK(binds({{Kind::client_cert, "", false}, {Kind::caller, "", false}}));
}

TEST_CASE("a credential mismatch is rejected in every state of an unexpired record") {
    Record record;
    CHECK(credentials_match(record, credential_digest({}, "k")));
    record.fingerprint.credentials = credential_digest({}, "k");
    CHECK(credentials_match(record, credential_digest({}, "k")));
    const std::vector<Credential> session{{CredentialPart::Kind::cookie, "s", "a"}};
    CHECK_FALSE(credentials_match(record, credential_digest(session, "k")));
    CHECK(credential_digest(session, "k") != credential_digest(session, "other"));
    CHECK_FALSE(credentials_match(record, std::nullopt));
    for (const auto state : {State::in_flight, State::unknown, State::completed, State::not_replayable}) {
        record.state = state;
        const auto action = decide({}, &record, {.fingerprint_matches = false, .credentials_match = false});
        CHECK(std::get<Reject>(action).kind == ProblemKind::credentials_mismatch);
    }
}

TEST_CASE("the caller excludes the parts of Authorization that change between retries") {
    for (const std::string scheme : {"Bearer ", "bearer  ", "DPoP ", ""})
        CHECK(claimed_caller(scheme + jwt(R"({"iss":"i","sub":"a","exp":1})")) == "jwt:i#a");
    CHECK(claimed_caller(jwt(R"({"sub":7})")) == "jwt:#7");
    CHECK(claimed_caller(jwt(R"({"iss":"i","user_id":7})")) == "jwt:i#");
    CHECK(claimed_caller("Bearer eyJhbGciOiJkaXIifQ..aXY.Y2lwaGVy.dGFn") == "jwt:#");
    CHECK(claimed_caller("AWS4-HMAC-SHA256 Credential=AKID/20260101/eu/s3/aws4_request, Signature=1") ==
          "aws4-hmac-sha256:AKID");
    CHECK(claimed_caller(R"(Digest nonce="1", username="a")") == "digest:a");
    for (const std::string value :
         {"Bearer sk_1", "Bearer SG.a.b", "Basic YTpiYw==", "Token token=a", "jwt:https://a.b.c#d", ""})
        CHECK(claimed_caller(value) == value);
    // The scheme is case-insensitive (RFC 9110, section 11.1).
    CHECK(claimed_caller("bearer  sk_1") == "Bearer sk_1");
    CHECK(claimed_caller("BASIC YTpiYw==") == "Basic YTpiYw==");
}

}  // namespace
}  // namespace oncegate::core::credentials_test
