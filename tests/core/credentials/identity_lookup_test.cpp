// Tests which user a lookup names, and which records that user may use.
#include "core/credentials/identity_lookup.hpp"

#include "core/credentials/binding.hpp"
#include "core/credentials/claimed_caller.hpp"
#include "core/credentials/verified_caller.hpp"
#include "core/record/match.hpp"
#include "support/catch.hpp"

namespace oncegate::core::identity_lookup_test {
namespace {

using enum LookupResult;

constexpr RecordId own_id{1};

Result<base::Digest, Error> user_in(std::string_view body, std::vector<std::string> id = {"/id"},
                                    std::string_view host = "a.example") {
    return read_user({"/user", std::move(id)}, {"GET", "/user", http::HttpVersion::http11, {{"Host", host}}}, {}, body);
}

struct Request {
    std::string token = "Bearer a";
    std::string user = "1";
    LookupState lookup{identified, true};
    std::string cookie = "session=a";
    std::string path = "/user";

    Policy policy() const {
        Policy result;
        result.scope = {{ScopePart::Kind::caller, {}, true}};
        result.credentials.lookup = {path, {"/id"}};
        return result;
    }
    http::RequestHead head() const {
        return {"POST", "/pay", http::HttpVersion::http11, {{"Authorization", token}, {"Cookie", cookie}}};
    }
    CallerDigest setting() const { return identity_setting(policy().credentials, {}); }
    Fingerprint own_fingerprint() const {
        auto result = fingerprint(policy().fingerprint, head(), {});
        result.credentials = bind_credentials({policy(), head(), "k"}, CredentialSet::all);
        bind_identity_setting(result.credentials, setting());
        if (lookup.result == identified) result.caller = user_digest(setting(), "k", *user_in("{\"id\":" + user + "}"));
        return result;
    }
    /// Returns "replay", "check", or the code of the error with which the record of `first` refuses this request.
    std::string retry_of(const Request& first) const {
        auto record = std::make_shared<Record>();
        record->state = State::completed;
        record->fingerprint = first.own_fingerprint();
        const auto own = own_fingerprint();
        const auto match =
            match_record({own_id, {policy(), head(), "k"}, own, true, 0, own.caller, setting(), lookup}, record, {});
        if (const auto* mismatch = std::get_if<Mismatch>(&match)) return std::string(fragment(mismatch->kind));
        return std::holds_alternative<CheckToken>(match) ? "check" : "replay";
    }
};

TEST_CASE("the digest of a user does not change between releases") {
    CHECK(base::to_hex(Request().own_fingerprint().caller.value()) == "162810227139422b04a0e483b2353ef9");
}

TEST_CASE("only a string or an integer names a user, with all its digits") {
    CHECK(*user_in(R"({"id":9007199254740993})") != *user_in(R"({"id":9007199254740992})"));
    CHECK(*user_in(R"({"id":"a","seen":1})") == *user_in(R"({"seen":2,"id":"a"})"));
    CHECK(*user_in(R"({"id":1})") != *user_in(R"({"id":1})", {"/id"}, "b.example"));
    CHECK(*user_in(R"({"a":"1","b":"23"})", {"/a", "/b"}) != *user_in(R"({"a":"12","b":"3"})", {"/a", "/b"}));
    for (const auto* body : {"", "<html>", "{}", R"({"id":null})", R"({"id":""})", R"({"id":true})", R"({"id":1.5})",
                             R"({"id":[1]})", R"({"id":1,"id":2})"})
        CHECK(user_in(body).has_error());
    CHECK(user_in(R"({"a":1})", {"/a", "/b"}).error().message == "json:/b is missing");
}

TEST_CASE("zero and negative integers name no user, in any value of the ID") {
    for (const std::string id : {"0", "-0", "-2", "-99999999999999999999", R"("0")", R"("000")", R"("-2")",
                                 R"("00000000-0000-0000-0000-000000000000")"}) {
        CAPTURE(id);
        const auto body = R"({"tenant":1,"id":)" + id + "}";
        CHECK(user_in(body).error().message.contains("machine tokens"));
        CHECK(user_in(body, {"/id", "/tenant"}).has_error());
        CHECK(user_in(body, {"/tenant", "/id"}).has_error());
        CHECK(identifier_at(base::JsonDocument::read(body).value(), "/id").has_value());  // For `authorize`.
    }
    for (const std::string id : {"10", R"("007")", R"("-NxYz2")", R"("0-1")", R"("0x0a")"})
        CHECK(user_in(R"({"id":)" + id + "}").has_value());
}

TEST_CASE("credentials with a nonce may be single-use, and static ones are not") {
    for (const auto* value : {R"(OAuth oauth_consumer_key="a", oauth_nonce="1")", R"(Hawk id="a", Nonce = "1")",
                              R"(WECHATPAY2-SHA256-RSA2048 mchid="1",nonce_str="a")", "Digest username=a", "nonce=1",
                              "hmac app:c2ln:1:1700000000", "amx app:c2lnbg==:1"}) {
        CAPTURE(value);
        CHECK(may_be_single_use(value));
    }
    for (const auto* value : {"Bearer a", "Bearer a:b:c", "Token a:b:c", "Basic YTpiOmM=", "ApiKey ann:SECRET",
                              "Bearer nonce", R"(Token user="nonce", token="a")", ""}) {
        CAPTURE(value);
        CHECK_FALSE(may_be_single_use(value));
    }
}

TEST_CASE("only a synchronous request whose key is free waits for a restart before its lookup") {
    Policy policy;
    Record record;
    CHECK(waits_for_restart(policy, nullptr));
    for (const auto state : {State::in_flight, State::unknown, State::completed, State::not_replayable}) {
        record.state = state;
        CHECK_FALSE(waits_for_restart(policy, &record));
    }
    record.state = State::tombstone;
    policy.after_ttl = AfterTtl::execute;
    CHECK(waits_for_restart(policy, &record));
    policy.after_ttl = AfterTtl::reject;
    CHECK_FALSE(waits_for_restart(policy, &record));
    policy.delivery = Delivery::async;
    CHECK_FALSE(waits_for_restart(policy, nullptr));
}

TEST_CASE("a new token receives the response only after a fresh lookup has named the record's user") {
    const auto retry = [](LookupState lookup, const char* user = "1") {
        return Request{.token = "Bearer b", .user = user, .lookup = lookup}.retry_of({});
    };
    CHECK(retry({identified, true}) == "replay");
    CHECK(retry({identified, true}, "2") == "credentials-mismatch");
    CHECK(retry({unusable, true}) == "credentials-mismatch");
    CHECK(retry({unauthorized, true}) == "unauthorized");
    CHECK(retry({unavailable, true}) == "upstream-unreachable");
    for (const auto result : {identified, unauthorized, unavailable, unusable})
        CHECK(retry({result, false}) == "check");
}

TEST_CASE("the user stands in for the token, and for no other value") {
    for (const auto result : {identified, unavailable}) {
        CHECK(Request{.token = "Bearer b", .lookup = {result, true}, .cookie = "session=b"}.retry_of({}) ==
              "credentials-mismatch");
    }
    CHECK(Request{.cookie = "session=b"}.retry_of({}) == "credentials-mismatch");
}

TEST_CASE("no lookup refuses the token of a record") {
    CHECK(Request{.user = "2"}.retry_of({}) == "replay");
    CHECK(Request{.path = "/me"}.retry_of({}) == "replay");
    for (const auto result : {unauthorized, unavailable, unusable})
        CHECK(Request{.lookup = {result, true}}.retry_of({}) == "replay");
}

TEST_CASE("a record without a user of the current setting refuses a new token, whatever its lookup says") {
    const Request retry{.token = "Bearer b", .lookup = {GENERATE(identified, unauthorized, unavailable), true}};
    CHECK(retry.retry_of({.lookup = {unavailable, true}}) == "credentials-mismatch");
    CHECK(retry.retry_of({.path = "/me"}) == "credentials-mismatch");
}

TEST_CASE("a failed lookup is temporary only without a response, or with 401, 429 or a 5xx") {
    CHECK(classify_failed_lookup(401) == unauthorized);
    CHECK(classify_failed_lookup(std::nullopt) == unavailable);
    for (const int status : {429, 500, 503}) CHECK(classify_failed_lookup(status) == unavailable);
    for (const int status : {200, 204, 302, 403, 404}) CHECK(classify_failed_lookup(status) == unusable);
}

}  // namespace
}  // namespace oncegate::core::identity_lookup_test
