#pragma once
// Base64 encoding (RFC 4648).

#include <string>
#include <string_view>

#include "base/result.hpp"

namespace oncegate::base {

enum class Base64 : bool {
    standard,  ///< Padded. The decoder also accepts missing padding and non-zero pad bits (RFC 9651, section 4.2.7).
    url,       ///< URL-safe and unpadded. The decoder accepts only the canonical form (RFC 7515, section 2).
};

/// Decodes base64 `text`. On failure, returns the offset in `text` at which decoding failed. White space and incomplete
/// padding are invalid.
Result<std::string, std::size_t> decode_base64(std::string_view text, Base64 alphabet = Base64::standard);
/// Encodes `bytes` without line breaks.
std::string encode_base64(std::string_view bytes, Base64 alphabet = Base64::standard);

}  // namespace oncegate::base
