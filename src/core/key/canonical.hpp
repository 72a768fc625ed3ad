#pragma once
// The canonical forms of the parts of a request head. Equivalent spellings have the same canonical form, and therefore
// the same fingerprint. A change to these functions requires a new version of the fingerprint spec.

#include <string>
#include <string_view>

#include "http/message.hpp"

namespace oncegate::core {

/// Returns the requested host name in lower case, without a port or a trailing dot. Returns an empty string for an IP
/// address or a name without a dot, such as `localhost` or a container name. Such a host selects a proxy instance and
/// may change when the client retries.
std::string canonical_host(const http::RequestHead& head);

/// Decodes the percent escapes that are not delimiters and converts the others to upper case (RFC 3986, section 6.2.2).
/// A path with an invalid escape is returned unchanged.
std::string canonical_path(std::string_view path);

/// Works like canonical_path(), with the delimiters of a query. `+` is a space (WHATWG URL, section 5.1).
std::string canonical_query(std::string_view query);

/// Removes differences in case, white space, quoting and parameter order from a Content-Type (RFC 9110, section 8.3.1).
/// Also removes a multipart boundary, and `charset=utf-8` from types that imply it. A malformed value is returned
/// unchanged.
std::string canonical_content_type(std::string_view content_type);

/// Returns the headers that select the operation or its target, such as X-HTTP-Method-Override and X-Amz-Target, as
/// "Name: value" lines in a fixed order. The result is empty if the request has none.
std::string operation_headers(const http::Fields& fields);

/// Returns true if operation_headers() includes the header.
bool is_operation_header(std::string_view name);

}  // namespace oncegate::core
