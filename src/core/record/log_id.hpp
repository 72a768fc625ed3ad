#pragma once
// What logs call a record and a fingerprint. One key has one name, and without the secret nobody finds the key by
// trying. With it a record's name leads back to the record, though never to the key.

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

/// Any thread.
class LogIdCodec {
 public:
    /// What a record's id begins with: enough to find it by.
    using IdPrefix = std::array<std::uint8_t, 16>;

    explicit LogIdCodec(std::string_view secret);

    /// From now on names are made with this secret, which others have too. Once; any further call does nothing.
    void set_shared_secret(std::string_view secret);

    /// The beginning of the id as one block of AES-256, in 32 hexadecimal digits.
    std::string of_record(const RecordId& id) const;

    /// The record that of_record() calls so; nothing when this is no such name.
    std::optional<IdPrefix> decode(std::string_view name) const;

    /// 16 hexadecimal digits of SHA-256 over the secret's hash and the fingerprint's. Both have one length, so that no
    /// extension of one input is another.
    std::string of_fingerprint(const base::Digest& fingerprint) const;

 private:
    std::array<base::Digest, 2> keys_;  ///< hashes of the initial secret and the shared secret
    std::atomic<const base::Digest*> current_;
    std::atomic_flag has_shared_secret_;
};

}  // namespace oncegate::core
