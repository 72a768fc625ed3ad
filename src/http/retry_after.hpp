#pragma once
// How long an answer asks its client to wait.

#include <chrono>

#include "http/message.hpp"

namespace oncegate::http {

/// Retry-After in seconds (RFC 9110 §10.2.3), a day at most. Zero when it does not say, or names a date: that is one of
/// the other side's clock.
std::chrono::seconds retry_after(const Fields& fields);

}  // namespace oncegate::http
