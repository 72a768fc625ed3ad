#pragma once
// Parses the parameters of fields such as Content-Type and Content-Disposition (RFC 9110, section 5.6.6).

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace oncegate::http {

struct FieldParameter {
    std::string name;       ///< the parameter's name, in lower case
    std::string value;      ///< the parameter's value, with quotes and escapes removed
    std::size_t begin = 0;  ///< offset of the parameter's leading semicolon in the field value
    std::size_t end = 0;    ///< offset of the first byte after the parameter
};

struct ParameterizedValue {
    std::string value;  ///< the text before the parameters, in lower case
    std::vector<FieldParameter> parameters;

    /// Returns the parameter called `name`, or null. `name` must be in lower case.
    const FieldParameter* find(std::string_view name) const;
};

/// The maximum number of parameters in one header value. A limit is needed because the check for duplicate names takes
/// quadratic time.
inline constexpr std::size_t parameters_max = 32;

/// Parses a header value with parameters, such as `text/plain; charset=utf-8`. Returns nullopt if the value is
/// malformed or repeats a parameter, because the proxy and the upstream could then interpret it differently.
///
/// In a quoted parameter, a backslash escapes only a quote or another backslash. Any other backslash is kept, because
/// browsers do not escape backslashes in file names.
std::optional<ParameterizedValue> parse_parameters(std::string_view field_value);

/// Removes a quoted-string from the start of `text` and returns its unescaped content (RFC 9110, section 5.6.4).
/// Returns nullopt if the opening or closing quote is missing.
std::optional<std::string> take_quoted_string(std::string_view& text);

}  // namespace oncegate::http
