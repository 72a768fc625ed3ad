#pragma once
// XAES-256-GCM (C2SP): AES-256-GCM with a key of its own for each value, derived from one key and the first half of a
// random 192-bit nonce (SP 800-108r1 in counter mode with CMAC, SP 800-38B). Over OpenSSL's AES, whose contexts are
// kept.

#include <openssl/evp.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string_view>

namespace oncegate::base {

/// With one key. Not thread-safe. Nothing it is given may be longer than INT_MAX.
class Xaes {
 public:
    static constexpr std::size_t key_bytes = 32;
    static constexpr std::size_t nonce_bytes = 24;
    static constexpr std::size_t tag_bytes = 16;

    /// Throws std::runtime_error when OpenSSL has no AES.
    explicit Xaes(const std::array<std::uint8_t, key_bytes>& key);

    /// Writes the ciphertext and its tag to `out`, which has room for both. A nonce is used once. False: OpenSSL
    /// failed.
    bool seal(std::string_view nonce, std::string_view associated, std::string_view plain, char* out);

    /// Writes what was sealed to `out`. False: `sealed` (with its tag) is not what was sealed with this nonce and these
    /// associated data; `out` then holds nothing to be used.
    bool open(std::string_view nonce, std::string_view associated, std::string_view sealed, char* out);

 private:
    struct Derived;
    bool derive(std::string_view nonce, Derived& key);

    std::unique_ptr<EVP_MAC_CTX, decltype(&EVP_MAC_CTX_free)> cmac_{nullptr, &EVP_MAC_CTX_free};
    std::unique_ptr<EVP_CIPHER_CTX, decltype(&EVP_CIPHER_CTX_free)> gcm_{EVP_CIPHER_CTX_new(), &EVP_CIPHER_CTX_free};
};

}  // namespace oncegate::base
