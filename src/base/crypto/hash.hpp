#pragma once
// Cryptographic hashes: SHA-256 (FIPS 180-4) and HMAC (RFC 2104).

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "base/crypto/openssl.hpp"
#include "base/tagged_bytes.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::base {

using Digest = TaggedBytes<struct DigestTag, 32>;

/// Computes a hash incrementally. Input is buffered, so small updates are cheap and short inputs share one OpenSSL
/// context per thread. Not thread-safe. Throws std::runtime_error if OpenSSL fails.
class Sha256 {
 public:
    void update(std::string_view bytes) {
        if (bytes.size() > buffer_.size() - size_) return flush_and_update(bytes);
        std::copy_n(bytes.data(), bytes.size(), buffer_.data() + size_);
        size_ += bytes.size();
    }
    void update(const Digest::Bytes& digest) { update({reinterpret_cast<const char*>(digest.data()), digest.size()}); }
    void update_byte(char byte) {
        if (size_ == buffer_.size()) flush();
        buffer_[size_++] = byte;
    }
    /// Adds `value` as 8 big-endian bytes.
    void update_uint64(std::uint64_t value);
    /// Hashes the length of `bytes` as an 8-byte integer, followed by `bytes`. The length prefix ensures that the
    /// sequences ("ab", "c") and ("a", "bc") have different hashes.
    void update_prefixed(std::string_view bytes);
    /// Returns the hash of the input so far. The caller may add more input afterwards.
    Digest finish() const;

 private:
    void flush();
    void flush_and_update(std::string_view bytes);

    Openssl<EVP_MD_CTX> context_;  ///< Null until the input no longer fits in `buffer_`.
    std::array<char, 512> buffer_;
    std::size_t size_ = 0;
};

/// Returns the raw HMAC of the concatenation of `parts`. `digest` is an OpenSSL digest name such as "sha256". Throws
/// std::runtime_error if OpenSSL fails.
std::string hmac(std::string digest, std::string_view key, std::span<const std::string_view> parts);

/// Compares two secrets. The running time depends only on their lengths.
bool equal_in_constant_time(std::string_view a, std::string_view b);

}  // namespace oncegate::base
