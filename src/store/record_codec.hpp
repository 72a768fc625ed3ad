#pragma once
// The stored formats of response heads, request heads and fingerprints. The first byte is the format version, integers
// are big-endian, and strings have a four-byte length prefix. The decoders reject any malformed input.

#include <optional>
#include <string>
#include <string_view>

#include "core/key/fingerprint.hpp"
#include "core/record/record.hpp"

namespace oncegate::store {

/// Encodes the status line, headers and trailers, or the encrypted head if there is one. The body is stored separately.
std::string encode_head(const core::StoredResponse& response);

/// Decodes a response without its body. Returns nullopt if the input is truncated, corrupt or of an unknown version.
std::optional<core::StoredResponse> decode_head(std::string_view bytes);

/// The decoded form of StoredRequest::head.
struct StoredRequestHead {
    http::RequestHead head;
    /// Identifies the scheme with which the request's signature was verified. Empty if it was not verified.
    std::string verified_scheme;
};

/// Encodes the method, target and headers for a StoredRequest, together with StoredRequestHead::verified_scheme.
std::string encode_request_head(const http::RequestHead& head, std::string_view verified_scheme = {});

/// Decodes a request head. Returns nullopt if the input is truncated, corrupt or of an unknown version.
std::optional<StoredRequestHead> decode_request_head(std::string_view bytes);

/// Encodes a fingerprint without its operation ID, which has its own column. Equal fingerprints produce equal bytes, so
/// a database can compare them without decoding.
std::string encode_fingerprint(const core::Fingerprint& fingerprint);

/// Decodes a fingerprint. Returns nullopt if the input is truncated, corrupt or of an unknown version.
std::optional<core::Fingerprint> decode_fingerprint(std::string_view bytes);

/// Parses a stored trace ID. Returns an empty context if `text` is not a valid trace ID.
http::SpanContext read_trace(std::string_view text);

}  // namespace oncegate::store
