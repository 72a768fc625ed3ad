// Tests attempt tokens and derived keys. Their encodings must match those of the SQL functions in the store schema.

#include "core/record/tokens.hpp"

#include <numeric>

#include "support/catch.hpp"

namespace record_attempt_token_test {

using namespace oncegate::core;

namespace {

template <class Bytes>
Bytes sequential_bytes(std::uint8_t from = 0) {
    Bytes bytes{};
    std::iota(bytes.begin(), bytes.end(), from);
    return bytes;
}

const auto id = sequential_bytes<RecordId>();
const auto owner = sequential_bytes<OwnerToken>(100);

}  // namespace

TEST_CASE("an attempt token round-trips") {
    for (const std::uint32_t attempt : {1U, 2U, 0x01020304U, 0xFFFFFFFFU}) {
        const auto token = attempt_token(id, owner, attempt);
        CHECK(token.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_") ==
              std::string::npos);
        const auto decoded = read_attempt_token(token);
        REQUIRE(decoded);
        CHECK(decoded->id == id);
        CHECK(decoded->owner == owner);
        CHECK(decoded->attempt == attempt);
    }
}

TEST_CASE("malformed and non-canonical attempt tokens are rejected") {
    const auto token = attempt_token(id, owner, 1);
    REQUIRE(token.size() == 71);
    CHECK_FALSE(read_attempt_token(""));
    CHECK_FALSE(read_attempt_token(token + "="));
    CHECK_FALSE(read_attempt_token(token + "A"));
    CHECK_FALSE(read_attempt_token(token.substr(1)));
    CHECK_FALSE(read_attempt_token(std::string(71, '\0')));
    // The token's last base64 character has two unused bits, so four characters would decode to the same bytes. The
    // parser must accept only one of them.
    const std::string alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    int valid_encodings = 0;
    for (const char last : alphabet) {
        const auto decoded = read_attempt_token(token.substr(0, 70) + last);
        if (decoded && decoded->attempt == 1) ++valid_encodings;
    }
    CHECK(valid_encodings == 1);
    // An unknown version and the standard base64 alphabet are also rejected.
    CHECK_FALSE(read_attempt_token("B" + token.substr(1)));
    RecordId high{};
    high.fill(0xFF);
    auto standard = attempt_token(high, owner, 1);
    REQUIRE(standard.find('_') != std::string::npos);
    standard.replace(standard.find('_'), 1, "/");
    CHECK_FALSE(read_attempt_token(standard));
}

TEST_CASE("a derived key is determined by the record ID, creation time and name") {
    constexpr std::int64_t created_ms = 1'700'000'000'000;
    // The expected values were computed independently: SHA-256 with the version and variant bits of RFC 9562.
    CHECK(derived_key(id, created_ms, "charge") == "e65865e6-ac41-884c-a652-659d16639593");
    CHECK(derived_key(id, created_ms, "") == "d4bb88a2-da8e-8f61-92e3-23e6069b9652");
    CHECK(derived_key(id, created_ms, "zahlung-\xC3\xBC") == "c28a177b-0b47-89ca-8f0b-639d74cb92e1");
    CHECK(derived_key(id, created_ms + 1, "charge") != derived_key(id, created_ms, "charge"));
}

}  // namespace record_attempt_token_test
