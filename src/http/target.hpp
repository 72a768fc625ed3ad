#pragma once
// The grammar of a raw message head (RFC 9112 §2-§5), checked on the bytes before any parser has repaired them: bare CR
// or LF, NUL, obs-fold, white space before a colon, an invalid method, target, version or Host are faults here (R118,
// R119), never repairs. Leaves framing to core/framing.

#include <array>
#include <span>
#include <string>
#include <string_view>

#include "http/framing.hpp"
#include "http/message.hpp"

namespace oncegate::http {

/// `raw` is a whole head including the empty line that ends it. Longest request target accepted: 16 KiB (R131: 414
/// beyond). Checks the request line, every field line, exactly one valid Host on HTTP/1.1 (RFC 9112 §3.2) and the
/// target's form against the method (origin-form, absolute-form; `*` for OPTIONS only; authority-form for CONNECT
/// only).
HeadResult<RequestHead> parse_request_head(std::string_view raw);

/// The same for a response; `raw` ends with the empty line. A reason phrase may be empty or missing with its space.
HeadResult<ResponseHead> parse_response_head(std::string_view raw);

/// The methods of RFC 9110, and PATCH.
inline constexpr std::array<std::string_view, 9> common_methods{"GET",    "POST",    "HEAD",  "PUT",    "PATCH",
                                                                "DELETE", "OPTIONS", "TRACE", "CONNECT"};

/// Methods are case-sensitive (RFC 9110 §9.1), but many servers take `patch` for PATCH, for which a policy may hold.
/// The one of `known` that `method` is to those servers alone; empty when there is none, or `method` itself is known.
std::string_view find_miscased_method(std::string_view method, std::span<const std::string> known);

/// The authority that routes the request: of an absolute-form target, else Host (RFC 9112 §3.2.2); empty when neither
/// is there.
std::string_view effective_host(const RequestHead& head);

/// Path (with leading '/') and query (with leading '?', or empty) of the target, byte for byte.
struct TargetParts {
    std::string_view path;
    std::string_view query;
};
TargetParts split_target(std::string_view target);

}  // namespace oncegate::http
