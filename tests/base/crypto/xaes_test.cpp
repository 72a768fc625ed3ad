// Tests XAES-256-GCM with the C2SP test vectors and with invalid input.
#include "base/crypto/xaes.hpp"

#include <string>

#include "support/catch.hpp"

namespace oncegate::store::crypto_xaes_test {
namespace {

const std::string nonce = "ABCDEFGHIJKLMNOPQRSTUVWX";
const std::string plaintext = "XAES-256-GCM";

base::Xaes make_cipher(std::uint8_t value) {
    std::array<std::uint8_t, base::Xaes::key_bytes> key{};
    key.fill(value);
    return base::Xaes(key);
}

std::string seal_sample(base::Xaes& cipher, std::string_view associated) {
    std::string out(plaintext.size() + base::Xaes::tag_bytes, '\0');
    REQUIRE(cipher.seal(nonce, associated, plaintext, out.data()));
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

// The two keys cover both branches of CMAC subkey generation, with and without a carry.
TEST_CASE("XAES-256-GCM matches the published test vectors") {
    auto first = make_cipher(1);
    CHECK(hex(seal_sample(first, "")) == "ce546ef63c9cc60765923609b33a9a1974e96e52daf2fcf7075e2271");
    auto second = make_cipher(3);
    CHECK(hex(seal_sample(second, "c2sp.org/XAES-256-GCM")) ==
          "986ec1832593df5443a179437fd083bf3fdb41abd740a21f71eb769d");
}

TEST_CASE("decryption requires the original key, nonce and associated data") {
    auto cipher = make_cipher(1);
    const auto value = seal_sample(cipher, "data");
    std::string out(plaintext.size(), '\0');
    REQUIRE(cipher.open(nonce, "data", value, out.data()));
    CHECK(out == plaintext);
    CHECK_FALSE(cipher.open(nonce, "date", value, out.data()));
    CHECK_FALSE(cipher.open("BBCDEFGHIJKLMNOPQRSTUVWX", "data", value, out.data()));
    CHECK_FALSE(cipher.open("ABCDEFGHIJKLMNOPQRSTUVWY", "data", value, out.data()));
    auto other = make_cipher(3);
    CHECK_FALSE(other.open(nonce, "data", value, out.data()));
    CHECK(cipher.open(nonce, "data", value, out.data()));
}

TEST_CASE("a nonce of the wrong size and a ciphertext without a tag are rejected") {
    auto cipher = make_cipher(1);
    std::string out(plaintext.size() + base::Xaes::tag_bytes, '\0');
    CHECK_FALSE(cipher.seal("ABCDEFGHIJKL", "", plaintext, out.data()));
    CHECK_FALSE(cipher.open("ABCDEFGHIJKL", "", out, out.data()));
    CHECK_FALSE(cipher.open(nonce, "", "short", out.data()));
}

}  // namespace
}  // namespace oncegate::store::crypto_xaes_test
