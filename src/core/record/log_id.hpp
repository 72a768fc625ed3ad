#pragma once
// Stable pseudonyms for records and fingerprints in logs. A secret prevents log readers from recovering keys by brute
// force. With the secret, a log ID can be mapped back to its record, but not to the key.

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "core/key/fingerprint.hpp"
#include "core/record/record.hpp"

namespace oncegate::core {

/// Converts record IDs to log IDs (`key_hash`) and back. Thread-safe.
class LogIdCodec {
 public:
    /// The leading bytes of a record ID, which are enough to find the record.
    using IdPrefix = std::array<std::uint8_t, 16>;

    explicit LogIdCodec(std::string_view secret);

    /// Replaces the constructor's secret with the one that all proxy instances share, so that they log the same ID for
    /// a record. Only the first call has an effect.
    void set_shared_secret(std::string_view secret);

    /// Returns true if set_shared_secret() has taken effect. Earlier log IDs cannot be mapped back to their records.
    bool is_shared() const { return current_.load(std::memory_order_acquire) != keys_.data(); }

    /// Encrypts the ID prefix as one AES-256 block and returns it as 32 hexadecimal digits.
    std::string encode_record(const RecordId& id) const;

    /// Reverses encode_record(). Returns nullopt unless `log_id` consists of 32 hexadecimal digits.
    std::optional<IdPrefix> decode(std::string_view log_id) const;

    /// Returns the first 16 hexadecimal digits of SHA-256 over the hashed secret and the fingerprint. Both inputs have
    /// a fixed size, which rules out length extension.
    std::string hash_fingerprint(const base::Digest& fingerprint) const;

 private:
    std::array<base::Digest, 2> keys_;  ///< Hashes of the initial secret and the shared secret.
    std::atomic<const base::Digest*> current_;
    std::atomic_flag has_shared_secret_;
};

}  // namespace oncegate::core
