#pragma once
// Hashes the content of a request body, so that compression, multipart boundaries and form escaping do not affect the
// result. A change to the result or to the limits requires a new version of the fingerprint spec.

#include <cstdint>
#include <optional>
#include <string_view>

#include "base/crypto/sha256.hpp"
#include "http/message.hpp"

namespace oncegate::core {

/// A request body without its transfer coding (RFC 9110, section 6.4).
struct BodyView {
    base::Digest digest{};                  ///< SHA-256 of the body
    std::string_view bytes;                 ///< the whole body; may be empty unless reads_body() is true
    std::optional<base::Digest> content{};  ///< the result of content_digest(), if the caller has computed it
};

/// Returns true if `fields` declare a compressed body, a form or a multipart body. For any other body, content_digest()
/// does not need BodyView::bytes.
bool has_encoded_content(const http::Fields& fields);

/// Returns true if content_digest() may take too long for an event loop. `size` is the size of the body in bytes.
bool is_slow_to_digest(const http::Fields& fields, std::uint64_t size);

/// Hashes the body as it was sent, together with its content coding and multipart boundary.
base::Digest exact_digest(const http::Fields& fields, const BodyView& body);

/// Hashes the decoded content. A body that is malformed or exceeds a limit is compared as bytes, so an identical retry
/// always matches. Decompresses at most 64 MiB and holds at most 16 MiB of the output. Thread-safe.
base::Digest content_digest(const http::Fields& fields, const BodyView& body);

}  // namespace oncegate::core
