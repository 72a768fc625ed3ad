#pragma once
// Describes how application frameworks interpret paths and methods. They accept many spellings, called variants, that
// RFC 3986 and RFC 9110 treat as different requests.

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "http/message.hpp"

namespace oncegate::http {

using PathSegments = std::vector<std::string>;

/// The steps of lenient_segments() on which frameworks disagree.
struct PathOptions {
    bool resolve_dots = true;      ///< Express treats `..` as an ordinary segment.
    bool other_separators = true;  ///< WSGI servers split at `%2F`, and WHATWG URL parsers at a backslash.
};

/// Splits a path into percent-decoded segments, preserving their case. Removes empty segments, `;` parameters (Java
/// servlets), surrounding spaces, text after a NUL and a common format suffix such as `.json` (Rails).
PathSegments lenient_segments(std::string_view path, PathOptions options = {});

/// Returns the segments that different frameworks can derive from `path`: at least one list and at most five.
std::vector<PathSegments> path_interpretations(std::string_view path);

/// Returns the methods in `known` that the request names in a method override header or in the `_method` query
/// parameter, without duplicates. The views refer to `known`.
std::vector<std::string_view> method_overrides(const RequestHead& head, std::span<const std::string> known);

}  // namespace oncegate::http
