#pragma once
// The rules for the target of a request, which are the same in all protocol versions.

#include "codec/stream.hpp"

namespace oncegate::codec {

/// Checks that the request target is valid for the method and that the Host field is valid (RFC 9112, section 3.2).
Result<void, StreamError> validate_target(const http::RequestHead& head);

}  // namespace oncegate::codec
