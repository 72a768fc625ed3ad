// The name of an attempt and the keys that are derived for its calls further down: one spelling each, the same as in
// the functions of the store's schema.

#include "core/record/attempt_token.hpp"

#include <numeric>

#include "core/record/derived_key.hpp"
#include "support/catch.hpp"

namespace record_attempt_token_test {

using namespace oncegate::core;

namespace {

/// 0, 1, 2 ...
template <class Bytes>
Bytes counting(std::uint8_t from = 0) {
    Bytes bytes{};
    std::iota(bytes.begin(), bytes.end(), from);
    return bytes;
}

const auto id = counting<RecordId>();
const auto owner = counting<OwnerToken>(100);

}  // namespace

TEST_CASE("a token names the attempt that it was made for", "[R68]") {
    for (const std::uint32_t attempt : {1U, 2U, 0x01020304U, 0xFFFFFFFFU}) {
        const auto token = attempt_token(id, owner, attempt);
        CHECK(token.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_") ==
              std::string::npos);
        const auto named = read_attempt_token(token);
        REQUIRE(named);
        CHECK(named->id == id);
        CHECK(named->owner == owner);
        CHECK(named->attempt == attempt);
    }
}

TEST_CASE("an attempt has one token: every other text is none", "[R68]") {
    const auto token = attempt_token(id, owner, 1);
    REQUIRE(token.size() == 71);
    CHECK_FALSE(read_attempt_token(""));
    CHECK_FALSE(read_attempt_token(token + "="));
    CHECK_FALSE(read_attempt_token(token + "A"));
    CHECK_FALSE(read_attempt_token(token.substr(1)));
    CHECK_FALSE(read_attempt_token(std::string(71, '\0')));
    // The last character carries two bits that belong to nothing.
    const std::string alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    int spellings = 0;
    for (const char last : alphabet) {
        const auto named = read_attempt_token(token.substr(0, 70) + last);
        if (named && named->attempt == 1) ++spellings;
    }
    CHECK(spellings == 1);
    // Another layout, and the standard alphabet in place of the one for URLs.
    CHECK_FALSE(read_attempt_token("B" + token.substr(1)));
    RecordId high{};
    high.fill(0xFF);
    auto standard = attempt_token(high, owner, 1);
    REQUIRE(standard.find('_') != std::string::npos);
    standard.replace(standard.find('_'), 1, "/");
    CHECK_FALSE(read_attempt_token(standard));
}

TEST_CASE("a derived key is the same for every attempt of one life of a key and one name") {
    constexpr std::int64_t created_ms = 1'700'000'000'000;
    // Made by other hands from the definition: SHA-256, then the version and variant of RFC 9562.
    CHECK(derived_key(id, created_ms, "charge") == "e65865e6-ac41-884c-a652-659d16639593");
    CHECK(derived_key(id, created_ms, "") == "d4bb88a2-da8e-8f61-92e3-23e6069b9652");
    CHECK(derived_key(id, created_ms, "zahlung-\xC3\xBC") == "c28a177b-0b47-89ca-8f0b-639d74cb92e1");
    CHECK(derived_key(id, created_ms + 1, "charge") != derived_key(id, created_ms, "charge"));
}

}  // namespace record_attempt_token_test
