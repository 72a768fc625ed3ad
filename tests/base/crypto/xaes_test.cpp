// The cipher against the values that its specification publishes (C2SP, XAES-256-GCM), and its refusals.
#include "base/crypto/xaes.hpp"

#include <string>

#include "support/catch.hpp"

namespace oncegate::store::crypto_xaes_test {
namespace {

const std::string nonce = "ABCDEFGHIJKLMNOPQRSTUVWX";
const std::string plain = "XAES-256-GCM";

base::Xaes cipher_of(std::uint8_t value) {
    std::array<std::uint8_t, base::Xaes::key_bytes> key{};
    key.fill(value);
    return base::Xaes(key);
}

std::string sealed(base::Xaes& cipher, std::string_view associated) {
    std::string out(plain.size() + base::Xaes::tag_bytes, '\0');
    REQUIRE(cipher.seal(nonce, associated, plain, out.data()));
    return out;
}

std::string hex(std::string_view bytes) {
    constexpr std::string_view digits = "0123456789abcdef";
    std::string out;
    for (const char byte : bytes) {
        out.push_back(digits[static_cast<std::uint8_t>(byte) >> 4]);
        out.push_back(digits[static_cast<std::uint8_t>(byte) & 15]);
    }
    return out;
}

// Their keys differ in the carry of CMAC's subkey: both ways of making it are run.
TEST_CASE("the cipher is XAES-256-GCM by its published values", "[R94]") {
    auto ones = cipher_of(1);
    CHECK(hex(sealed(ones, "")) == "ce546ef63c9cc60765923609b33a9a1974e96e52daf2fcf7075e2271");
    auto threes = cipher_of(3);
    CHECK(hex(sealed(threes, "c2sp.org/XAES-256-GCM")) == "986ec1832593df5443a179437fd083bf3fdb41abd740a21f71eb769d");
}

TEST_CASE("the cipher opens what it sealed, with that key, nonce and associated data", "[R94]") {
    auto cipher = cipher_of(1);
    const auto value = sealed(cipher, "data");
    std::string out(plain.size(), '\0');
    REQUIRE(cipher.open(nonce, "data", value, out.data()));
    CHECK(out == plain);
    CHECK_FALSE(cipher.open(nonce, "date", value, out.data()));
    CHECK_FALSE(cipher.open("BBCDEFGHIJKLMNOPQRSTUVWX", "data", value, out.data()));
    CHECK_FALSE(cipher.open("ABCDEFGHIJKLMNOPQRSTUVWY", "data", value, out.data()));
    auto other = cipher_of(3);
    CHECK_FALSE(other.open(nonce, "data", value, out.data()));
    CHECK(cipher.open(nonce, "data", value, out.data()));
}

TEST_CASE("a nonce of another size and a value without a tag are refused", "[R94]") {
    auto cipher = cipher_of(1);
    std::string out(plain.size() + base::Xaes::tag_bytes, '\0');
    CHECK_FALSE(cipher.seal("ABCDEFGHIJKL", "", plain, out.data()));
    CHECK_FALSE(cipher.open("ABCDEFGHIJKL", "", out, out.data()));
    CHECK_FALSE(cipher.open(nonce, "", "short", out.data()));
}

}  // namespace
}  // namespace oncegate::store::crypto_xaes_test
