#pragma once
// XAES-256-GCM (c2sp.org/XAES-256-GCM), implemented with OpenSSL. Each message is encrypted with AES-256-GCM under a
// key derived from the main key and the first half of a random 192-bit nonce. The derivation is NIST SP 800-108r1 in
// counter mode with CMAC (SP 800-38B).

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "base/crypto/openssl.hpp"

namespace oncegate::base {

/// A cipher for one key. It reuses its OpenSSL contexts and is not thread-safe. Inputs must not exceed INT_MAX bytes.
class Xaes {
 public:
    static constexpr std::size_t key_bytes = 32;
    static constexpr std::size_t nonce_bytes = 24;
    static constexpr std::size_t tag_bytes = 16;

    /// Throws std::runtime_error if OpenSSL does not provide AES-256.
    explicit Xaes(const std::array<std::uint8_t, key_bytes>& key);

    /// Encrypts `plaintext` and writes the ciphertext and tag to `out`, which needs `plaintext.size() + tag_bytes`
    /// bytes. The caller must never reuse a nonce. Returns false if the nonce has the wrong size or OpenSSL fails.
    bool seal(std::string_view nonce, std::string_view associated, std::string_view plaintext, char* out);

    /// Authenticates `ciphertext`, which includes the tag, and decrypts it into `out`. Returns false on failure, in
    /// which case the caller must discard the contents of `out`.
    bool open(std::string_view nonce, std::string_view associated, std::string_view ciphertext, char* out);

 private:
    struct DerivedKey;
    bool derive(std::string_view nonce, DerivedKey& key);

    Openssl<EVP_MAC_CTX> cmac_;
    Openssl<EVP_CIPHER_CTX> gcm_{EVP_CIPHER_CTX_new()};
};

}  // namespace oncegate::base
