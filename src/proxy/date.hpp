#pragma once
// The Date header of responses that the proxy generates (RFC 9110, section 6.6.1).

#include <string_view>

namespace oncegate::proxy {

/// Returns the current time as an IMF-fixdate. The text is cached and is valid until the next call on this thread.
std::string_view http_date_now();

}  // namespace oncegate::proxy
