#pragma once
// Rejects parsed heads that Beast accepts but that another recipient could interpret differently.

#include "codec/body.hpp"

namespace oncegate::codec::http1 {

/// Accepts at most one framing field: a Content-Length with a single value, or `Transfer-Encoding: chunked` in HTTP/1.1
/// (RFC 9112, section 6.3). Beast treats a request with any other coding as having no body, which allows smuggling.
Result<void, StreamError> validate_framing(http::HttpVersion version, const http::Fields& fields);

/// Returns true if the connection may carry another message after this one (RFC 9112, section 9.3). Beast's
/// keep_alive() is not used, because it also considers Proxy-Connection and trailer fields.
bool keeps_alive(http::HttpVersion version, const http::Fields& fields);

}  // namespace oncegate::codec::http1
