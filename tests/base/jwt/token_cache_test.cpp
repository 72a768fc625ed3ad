// Tests each condition under which a verified token is taken from the cache.

#include "base/jwt/token_cache.hpp"

#include "base/jwt/token_signer.hpp"
#include "support/catch.hpp"

namespace jwt_token_cache_test {

using namespace oncegate::base;

namespace {

constexpr std::int64_t now = 1'500;

struct Fixture {
    Fixture() { rules.keys = keys(); }

    std::vector<TokenKey> keys() const {
        auto parsed = parse_token_keys(token_test::jwks({signer.jwk()}));
        return std::move(*parsed);
    }
    SharedTokenKeys key_set() const { return std::make_shared<const std::vector<TokenKey>>(keys()); }

    /// Signs and verifies a token, and returns it.
    std::string add(const std::string& claims) {
        auto token = signer.sign(claims);
        REQUIRE(cache.verify({token, rules}, now).has_value());
        return token;
    }
    std::string add_user(int number, std::size_t padding = 0) {
        return add(R"({"sub":)" + std::to_string(number) + std::string(padding, ' ') + "}");
    }
    bool has(const std::string& token, std::int64_t time = now) { return cache.find({token, rules}, time) != nullptr; }

    token_test::Signer signer{"HS256"};
    TokenRules rules;
    TokenCache cache;
};

}  // namespace

TEST_CASE_METHOD(Fixture, "a hit in the token cache needs every byte of the token") {
    const auto token = add(R"({"sub":"alice"})");
    add(R"({"sub":"bob"})");
    REQUIRE(has(token));
    CHECK(string_member(*cache.find({token, rules}, now), "sub").value() == "alice");
    CHECK_FALSE(has(token + "A"));
    for (std::size_t i = 0; i < token.size(); ++i) {
        auto changed = token;
        changed[i] = token[i] == 'A' ? 'B' : 'A';
        CHECK_FALSE(has(changed));
        CHECK_FALSE(has(token.substr(0, i)));
    }
}

TEST_CASE_METHOD(Fixture, "a hit in the token cache needs the same rules") {
    const auto token = add(R"({"aud":"shop"})");
    const TokenRules other{keys(), {}, {}, {"billing"}};
    CHECK_FALSE(cache.find({token, other}, now));
    CHECK(cache.verify({token, other}, now).has_error());
    CHECK(has(token));
}

TEST_CASE_METHOD(Fixture, "the token cache checks both times with 60 seconds of leeway") {
    for (const auto* claims : {R"({"nbf":1000,"exp":2000})", R"({"nbf":999.5,"exp":1999.5})"}) {
        const auto token = add(claims);
        CHECK(has(token, 940));
        CHECK(has(token, 2'059));
        CHECK_FALSE(has(token, 939));
        CHECK_FALSE(has(token, 2'060));
    }
    CHECK(has(add("{}"), 9'000'000'000));
}

TEST_CASE_METHOD(Fixture, "a cached token is verified again after a key set is replaced") {
    rules.keys.clear();
    const auto token = signer.sign("{}");
    TokenCache::Query query{token, rules, {key_set(), key_set()}};
    for (auto& replaced : query.key_sets) {
        REQUIRE(cache.verify(query, now, query.key_sets).has_value());
        CHECK(cache.find(query, now));
        replaced = key_set();
        CHECK_FALSE(cache.find(query, now));
    }
}

TEST_CASE_METHOD(Fixture, "the token cache keeps no failure") {
    const auto forged = token_test::Signer("HS256").sign("{}");
    CHECK(cache.verify({forged, rules}, now).has_error());
    CHECK_FALSE(has(forged));

    const auto early = signer.sign(R"({"nbf":5000})");
    CHECK(cache.verify({early, rules}, now).has_error());
    CHECK_FALSE(has(early, 5'000));
    CHECK(cache.verify({early, rules}, 5'000).has_value());
}

TEST_CASE_METHOD(Fixture, "the token cache evicts the least recently used of 1,024 tokens") {
    std::vector<std::string> tokens;
    for (int user = 0; user < 1'024; ++user) tokens.push_back(add_user(user));
    add_user(500);  // A token that is verified again replaces its entry.
    CHECK(has(tokens[0]));
    CHECK(has(add_user(1'024)));
    CHECK(has(tokens[0]));
    CHECK_FALSE(has(tokens[1]));
    CHECK(has(tokens[2]));
}

TEST_CASE_METHOD(Fixture, "the token cache holds at most 1 MiB of long tokens") {
    std::vector<std::string> tokens;
    for (int user = 100; user < 200; ++user) tokens.push_back(add_user(user, 12'000));
    std::erase_if(tokens, [&](const std::string& token) { return !has(token); });
    CHECK(tokens.size() == (1U << 20) / tokens.at(0).size());
}

}  // namespace jwt_token_cache_test
