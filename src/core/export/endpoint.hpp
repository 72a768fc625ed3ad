#pragma once
// Groups requests into endpoints. A route such as /** covers several kinds of operations, whose labels can be equal.

#include <string>
#include <string_view>

namespace oncegate::core {

/// Returns a text such as "POST /orders/*/pay", with `*` for each segment that has a digit. Empty segments are omitted,
/// because many services treat /pay and /pay/ alike. Returns an empty string if the summary's `path` is missing or
/// may be truncated.
std::string endpoint_of(std::string_view method, std::string_view path);

/// Returns true if `endpoint` is the one that an operator has named. In `named`, a segment such as {user} stands for
/// any segment, because an ID need not have a digit. A `*` does not, or "POST /pay/*" would include "POST /pay/refund".
bool is_named_endpoint(std::string_view named, std::string_view endpoint);

}  // namespace oncegate::core
