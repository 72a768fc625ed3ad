#pragma once
// Encrypts single values with AES-256-GCM. Each value uses a separate key, derived from the configured key and a random
// 192-bit nonce (xaes.hpp). The associated data binds the value to its record.
//
// Using the configured key directly with random 96-bit nonces would limit it to 2^32 values (SP 800-38D §8.3). At 1,000
// responses per second and two values per response, that is about a month. With derived keys, rotation is necessary
// only if a key may have been compromised.
//
// Values are not padded, so the ciphertext reveals the length of the plaintext.

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "base/crypto/key_ring.hpp"
#include "base/crypto/xaes.hpp"
#include "base/result.hpp"
#include "core/record/record.hpp"

namespace oncegate::store {

/// Identifies the value being encrypted. Decryption fails unless all members match.
struct AssociatedData {
    enum class Kind : std::uint8_t { head = 1, body = 2, chunk = 3, request_head = 4, request_body = 5, summary = 6 };
    Kind kind = Kind::head;
    core::RecordId id{};
    std::int64_t created_ms = 0;  ///< With `attempt`, identifies the response; 0 for requests and summaries.
    std::uint32_t attempt = 1;
    std::uint32_t number = 0;      ///< The index of a chunk, or the chunk count for a response head.
    std::uint64_t body_bytes = 0;  ///< Set only for a response head.
};

/// Encrypts and decrypts with one key ring. Not thread-safe, because it reuses OpenSSL contexts between calls. An error
/// message may contain a key ID but never any plaintext.
class RecordCipher {
 public:
    explicit RecordCipher(std::shared_ptr<const base::KeyRing> keys);

    const base::KeyRing& keys() const { return *keys_; }

    /// Encrypts `plain` with the first key of the ring, which must not be empty. The result consists of the format
    /// version, key ID, key check value, nonce, ciphertext and tag.
    Result<std::string, Error> seal(const AssociatedData& part, std::string_view plain);

    /// Decrypts the output of seal(). Fails if the key is missing or wrong, the data is corrupt, or `part` differs.
    Result<std::string, Error> open(const AssociatedData& part, std::string_view ciphertext);

 private:
    std::shared_ptr<const base::KeyRing> keys_;
    std::vector<base::Xaes> ciphers_;  ///< One per key, in key ring order.
};

}  // namespace oncegate::store
