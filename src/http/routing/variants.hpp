#pragma once
// Describes how servers and frameworks read the path, host and method of a request. They accept many spellings, called
// variants, that RFC 3986 and RFC 9110 treat as different requests.

#include <functional>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "http/message.hpp"

namespace oncegate::http {

using PathSegments = std::vector<std::string>;

/// Returns true for a common format suffix such as `.json`, in any case. Record IDs depend on the result.
bool is_format_suffix(std::string_view suffix);

/// Resolves `.` and `..` in a path that starts with a slash (RFC 3986, section 5.2.4). `..` also removes an empty
/// segment. Percent escapes are not decoded, so %2F is not a separator.
std::string resolve_dot_segments(std::string_view path);

enum class DotSegments : bool { keep, resolve };

/// Splits a path at slashes and backslashes into percent-decoded segments, preserving their case. Removes empty
/// segments, `;` parameters (Java servlets), surrounding spaces, text after a NUL and a common format suffix such as
/// `.json` (Rails). Record IDs depend on the result.
PathSegments lenient_segments(std::string_view path, DotSegments dots = DotSegments::resolve);

/// Returns true if `path` contains `.php`, in any case.
bool names_script(std::string_view path);

/// Returns true if path_readings() returns only `path`.
bool has_one_reading(std::string_view path, const Fields& fields);

/// Returns true if a path that names a PHP script must not be read without that script or without the text after it.
using KeepsScript = std::function<bool(std::string_view path)>;

/// Returns `path` and every path that servers can derive from it, for example by decoding it, resolving dot segments,
/// removing `/index.php` or reading `//x` as a host name, in any combination and order. Differences in case, a trailing
/// slash and a suffix are left to PathPattern::respell(). `fields` are the request's headers.
///
/// Returns nullopt if there are more than 256 readings or they exceed 256 KiB in total, which bounds the work. Each
/// slash and percent sign counts as nine bytes.
std::optional<std::vector<std::string>> path_readings(std::string_view path, const Fields& fields,
                                                      const KeepsScript& keeps_script = {});

/// Returns the host names, decoded and without ports, that an application can read from the target and from the Host
/// and Forwarded headers. X-Forwarded-Host counts only if `is_trusted_peer`, because the proxy otherwise replaces it.
std::vector<std::string> host_readings(const RequestHead& head, bool is_trusted_peer);

/// Returns true for any spelling of X-HTTP-Method-Override, X-HTTP-Method and X-Method-Override.
bool is_method_override(std::string_view name);

/// Returns the methods that the request names in a method override header or in the `_method` query parameter, followed
/// by those in the comma-separated list `others`, in upper case and without duplicates. Of the methods that are not in
/// `known`, only the first is included.
///
/// Record IDs depend on the result, so a header counts only with hyphens or underscores, and the parameter only with
/// its exact name. core::head_methods() finds the other spellings.
std::vector<std::string> method_overrides(const RequestHead& head, std::span<const std::string> known,
                                          std::string_view others = {});

}  // namespace oncegate::http
