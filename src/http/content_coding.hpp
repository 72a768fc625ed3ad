#pragma once
// Decompresses request bodies (RFC 9110, section 8.4.1): gzip (RFC 1952), deflate with or without the zlib wrapper
// (RFC 1950, RFC 1951), br (RFC 7932) and zstd (RFC 8878). The proxy only inspects the result. It always forwards the
// original bytes.

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "base/result.hpp"
#include "http/message.hpp"

namespace oncegate::http {

enum class DecodeError : std::uint8_t {
    unsupported,  ///< The coding is unknown, or there is more than one.
    malformed,    ///< The data is corrupt, truncated or followed by other bytes.
    too_large,
};

/// Returns the codings in Content-Encoding in lower case, separated by commas. `identity` is omitted and `x-gzip`
/// becomes `gzip`. The result is empty if the body is not compressed.
std::string content_coding(const Fields& fields);

/// Receives one block of decompressed data. The view is valid only during the call.
using ContentSink = std::function<void(std::string_view)>;

/// Decompresses `body` and passes at most `max_bytes` to `sink`. `coding` is a non-empty result of content_coding().
/// All gzip members and zstd frames are decoded. After an error, the caller must discard the output.
///
/// The time is linear in `max_bytes`, and the decoder's window takes at most 16 MiB. Throws std::bad_alloc if the
/// decoder cannot be created.
Result<void, DecodeError> decode_content(std::string_view coding, std::string_view body, std::size_t max_bytes,
                                         const ContentSink& sink);

/// Returns true if decode_content() ends quickly for `body`, with or without an error, and produces at most
/// `max_bytes`. The test itself takes less than a millisecond for any input.
bool is_quick_to_decode(std::string_view coding, std::string_view body, std::size_t max_bytes);

/// The maximum size of the decompressed data that readable_content() returns.
inline constexpr std::size_t readable_content_max = 1U << 20;

/// Returns the content from which JSON members and form fields are read. The result is `body` itself if the body is not
/// compressed, and otherwise refers to `buffer`.
Result<std::string_view, DecodeError> readable_content(const Fields& fields, std::string_view body,
                                                       std::string& buffer);

}  // namespace oncegate::http
