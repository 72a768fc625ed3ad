#pragma once
// Decompresses bodies (RFC 9110, section 8.4.1): gzip (RFC 1952), and deflate with or without the zlib wrapper
// (RFC 1950, RFC 1951). The proxy only inspects the result. It always forwards the original bytes.

#include <cstdint>
#include <string>
#include <string_view>

#include "base/result.hpp"
#include "http/message.hpp"

namespace oncegate::http {

enum class DecodeError : std::uint8_t {
    unsupported,  ///< The coding is neither gzip nor deflate, or there is more than one.
    malformed,    ///< The data is corrupt, truncated or followed by other bytes.
    too_large,
};

/// Returns the codings in Content-Encoding in lower case, separated by commas. `identity` is omitted and `x-gzip`
/// becomes `gzip`. The result is empty if the body is not compressed.
std::string content_coding(const Fields& fields);

/// The maximum size of the decompressed data that readable_content() returns.
inline constexpr std::size_t max_readable_content = 1U << 20;

/// Returns the content from which JSON members and form fields are read. The result is `body` itself if the body is not
/// compressed, and otherwise refers to `buffer`. All gzip members are decoded. Throws std::bad_alloc if the decoder
/// cannot be created.
Result<std::string_view, DecodeError> readable_content(const Fields& fields, std::string_view body,
                                                       std::string& buffer);

}  // namespace oncegate::http
