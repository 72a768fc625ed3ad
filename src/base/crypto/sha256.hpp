#pragma once
// SHA-256, whole or fed in pieces.

#include <openssl/sha.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace oncegate::base {

using Digest = std::array<std::uint8_t, 32>;

/// SHA-256 fed in pieces. Its state lies in the object: a keyed request makes ten of them, most of a few bytes. Not
/// thread-safe.
class Sha256 {
 public:
    Sha256();

    void update(std::string_view bytes);
    void update(const Digest& digest) { update({reinterpret_cast<const char*>(digest.data()), digest.size()}); }
    /// An 8-byte big-endian length and then the bytes, so that neighbours cannot run into each other (R54).
    void update_prefixed(std::string_view bytes);
    /// Ends the hash; the object may not be used after it.
    Digest finish();

 private:
    SHA256_CTX state_;
};

/// The first `digits` (at most 64) lower-case hexadecimal digits, as logs, the admin API and SQL tools show an id.
std::string to_hex(const Digest& digest, std::size_t digits = 64);

}  // namespace oncegate::base
