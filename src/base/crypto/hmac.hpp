#pragma once
// HMAC (RFC 2104).

#include <span>
#include <string>
#include <string_view>

namespace oncegate::base {

/// Returns the raw HMAC of the concatenation of `parts`. `digest` is an OpenSSL digest name such as "sha256". Throws
/// std::runtime_error if OpenSSL fails.
std::string hmac(std::string digest, std::string_view key, std::span<const std::string_view> parts);

/// Compares two secrets. The running time depends only on their lengths.
bool equal_in_constant_time(std::string_view a, std::string_view b);

}  // namespace oncegate::base
