#pragma once
// Parses and formats the values of header fields: lists, parameters, quoted strings and dates (RFC 9110, section 5.6),
// and the fields that use them.

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/text/ascii.hpp"
#include "http/message.hpp"

namespace oncegate::http {

/// Calls `visit(std::string_view)` for each trimmed element of a comma-separated list, such as Connection. Quoted
/// strings are not supported. Empty elements are included so that the caller can reject or skip them. An empty value
/// has one empty element.
template <class Visit>
void for_each_element(std::string_view value, Visit visit) {
    for (;;) {
        const auto comma = value.find(',');
        visit(base::trim_ows(value.substr(0, comma)));
        if (comma == std::string_view::npos) return;
        value.remove_prefix(comma + 1);
    }
}

struct FieldParameter {
    std::string name;       ///< The parameter's name, in lower case.
    std::string value;      ///< The parameter's value, with quotes and escapes removed.
    std::size_t begin = 0;  ///< Offset of the parameter's leading semicolon in the field value.
    std::size_t end = 0;    ///< Offset of the first byte after the parameter.
};

struct ParameterizedValue {
    std::string value;  ///< The text before the parameters, in lower case.
    std::vector<FieldParameter> parameters;

    /// Returns the parameter called `name`, or null. `name` must be in lower case.
    const FieldParameter* find(std::string_view name) const;
};

/// The maximum number of parameters in one header value. A limit is needed because the check for duplicate names takes
/// quadratic time.
inline constexpr std::size_t max_parameters = 32;

/// Parses a header value with parameters, such as `text/plain; charset=utf-8`. Returns nullopt if the value is
/// malformed or repeats a parameter, because the proxy and the upstream could then interpret it differently.
///
/// In a quoted parameter, a backslash escapes only a quote or another backslash. Any other backslash is kept, because
/// browsers do not escape backslashes in file names.
std::optional<ParameterizedValue> parse_parameters(std::string_view field_value);

/// Removes a quoted-string from the start of `text` and returns its unescaped content (RFC 9110, section 5.6.4).
/// Returns nullopt if the opening or closing quote is missing.
std::optional<std::string> take_quoted_string(std::string_view& text);

/// Formats a Unix time as an HTTP date, such as "Thu, 01 Jan 1970 00:00:00 GMT" (RFC 9110, section 5.6.7).
std::string http_date(std::int64_t unix_seconds);

/// Converts an HTTP date to a Unix time. It also accepts hyphens, two-digit years and the format of asctime().
std::optional<std::int64_t> parse_http_date(std::string_view value);

/// Returns the Retry-After delay (RFC 9110, section 10.2.3), capped at 24 hours. Returns zero if the header is missing
/// or invalid. A date is compared with the Date header if there is one, because the sender's clock may differ from the
/// local Unix time `now_seconds`.
std::chrono::seconds retry_after(const Fields& fields, std::int64_t now_seconds);

/// Returns true if Content-Type is that of server-sent events.
inline bool is_event_stream(const Fields& fields) {
    constexpr std::string_view type = "text/event-stream";
    return base::iequals(fields.find("Content-Type").value_or("").substr(0, type.size()), type);
}

/// Returns true if Content-Type is `application/grpc`, with or without a suffix such as `+proto`. Returns false for
/// gRPC-Web, which does not use trailers.
inline bool is_grpc(const Fields& fields) {
    constexpr std::string_view grpc = "application/grpc";
    const auto type = fields.find("Content-Type").value_or("");
    if (!base::iequals(type.substr(0, grpc.size()), grpc)) return false;
    return type.size() == grpc.size() || std::string_view("+; \t").contains(type[grpc.size()]);
}

}  // namespace oncegate::http
