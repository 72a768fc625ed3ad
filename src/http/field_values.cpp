#include "http/field_values.hpp"

#include <fmt/chrono.h>

#include <algorithm>
#include <ctime>

namespace oncegate::http {

namespace {

/// Consumes a token or a quoted string. Unlike take_quoted_string(), it preserves a backslash before an ordinary
/// character, because browsers do not escape backslashes in file names.
std::optional<std::string> take_parameter_value(std::string_view& rest) {
    if (!base::consume(rest, '"')) {
        const auto token = base::take_while(rest, base::is_tchar);
        return token.empty() ? std::nullopt : std::optional<std::string>(token);
    }
    for (std::string value; !rest.empty(); rest.remove_prefix(1)) {
        if (base::consume(rest, '"')) return value;
        if (rest.starts_with("\\\"") || rest.starts_with("\\\\")) rest.remove_prefix(1);
        if (base::is_invalid_in_field(rest.front())) break;
        value.push_back(rest.front());
    }
    return std::nullopt;
}

}  // namespace

const FieldParameter* ParameterizedValue::find(std::string_view name) const {
    const auto found = std::find_if(parameters.begin(), parameters.end(),
                                    [&](const FieldParameter& parameter) { return parameter.name == name; });
    return found == parameters.end() ? nullptr : &*found;
}

std::optional<ParameterizedValue> parse_parameters(std::string_view field_value) {
    ParameterizedValue result;
    const auto head = field_value.substr(0, field_value.find(';'));
    result.value = base::to_lower(base::trim_ows(head));
    if (result.value.empty()) return std::nullopt;
    for (auto rest = field_value.substr(head.size()); !rest.empty();) {
        const auto begin = field_value.size() - rest.size();
        if (result.parameters.size() == max_parameters || !base::consume(rest, ';')) return std::nullopt;
        base::skip_ows(rest);
        if (rest.empty()) break;  // Accept a trailing semicolon, because many clients send one.
        auto name = base::to_lower(base::take_while(rest, base::is_tchar));
        if (name.empty() || result.find(name) != nullptr || !base::consume(rest, '=')) return std::nullopt;
        auto value = take_parameter_value(rest);
        if (!value) return std::nullopt;
        base::skip_ows(rest);
        result.parameters.push_back({std::move(name), std::move(*value), begin, field_value.size() - rest.size()});
    }
    return result;
}

std::optional<std::string> take_quoted_string(std::string_view& text) {
    if (!base::consume(text, '"')) return std::nullopt;
    for (std::string value; !text.empty(); text.remove_prefix(1)) {
        if (base::consume(text, '"')) return value;
        if (base::consume(text, '\\') && text.empty()) break;
        value.push_back(text.front());
    }
    return std::nullopt;
}

std::string http_date(std::int64_t unix_seconds) {
    // HTTP requires English day and month names. fmt produces them because it uses the "C" locale by default.
    return fmt::format("{:%a, %d %b %Y %H:%M:%S} GMT", fmt::gmtime(unix_seconds));
}

std::optional<std::int64_t> parse_http_date(std::string_view value) {
    std::string text(value);
    std::ranges::replace(text, '-', ' ');
    for (const auto* format : {"%a, %d %b %y %T", "%a, %d %b %Y %T", "%a %b %d %T %Y"}) {
        std::tm time{};
        if (::strptime(text.c_str(), format, &time) != nullptr) return ::timegm(&time);
    }
    return std::nullopt;
}

std::chrono::seconds retry_after(const Fields& fields, std::int64_t now_seconds) {
    using std::chrono::seconds;
    constexpr seconds max_delay = std::chrono::hours(24);
    const auto value = fields.find("Retry-After");
    if (!value) return seconds(0);
    if (const auto delay = base::parse_integer<std::uint32_t>(*value)) return std::min(seconds(*delay), max_delay);
    const auto until = parse_http_date(*value);
    if (!until) return seconds(0);
    const auto now = parse_http_date(fields.find("Date").value_or("")).value_or(now_seconds);
    return std::clamp(seconds(*until - now), seconds(0), max_delay);
}

}  // namespace oncegate::http
