#pragma once
// Parses the Retry-After response header.

#include <chrono>

#include "http/message.hpp"

namespace oncegate::http {

/// Returns the Retry-After delay (RFC 9110, section 10.2.3), capped at 24 hours. Returns zero if the header is missing
/// or invalid. Also returns zero if the header contains a date instead of a number of seconds, because the sender's
/// clock may differ from the local clock.
std::chrono::seconds retry_after(const Fields& fields);

}  // namespace oncegate::http
