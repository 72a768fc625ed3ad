#pragma once
// Finds out whether an error came from a gateway or refused the request, from its headers, page and delay.
//
// A status alone is weak evidence of whether a request was executed: a 503 can come from a server that sheds load, from
// a timeout beside a handler that keeps running, or from a gateway whose connection failed after it had forwarded the
// request.

#include <chrono>
#include <optional>

#include "http/message.hpp"

namespace oncegate::core {

enum class Evidence : std::uint8_t {
    none,
    gateway_error,  ///< A gateway generated the response, possibly after it had forwarded the request.
    refusal,        ///< The response looks like a refusal to start the work.
    not_forwarded,  ///< A gateway states that no attempt reached a server.
    probe_result,   ///< The response is the result that an outcome probe found.
};

/// A response that begins within this time counts as a refusal, because timeouts are rarely that short.
inline constexpr std::chrono::milliseconds max_refusal_delay{250};

/// Returns the evidence in a response. `body` is the part of the body that has arrived, and may be empty. `delay` is
/// the time from the end of the request to the response head, or nullopt if it is not known.
///
/// The result is `not_forwarded` for a 502, 503, 504 or 529 whose Proxy-Status field (RFC 9209) has one member, with a
/// connection or DNS error and the parameter `attempts=0`. The error alone describes only the gateway's last attempt.
Evidence find_evidence(const http::ResponseHead& head, std::string_view body,
                       std::optional<std::chrono::nanoseconds> delay);

}  // namespace oncegate::core
