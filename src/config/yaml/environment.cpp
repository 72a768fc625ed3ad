#include "config/yaml/environment.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>

#include "base/text/ascii.hpp"

namespace oncegate::config {

namespace {

bool is_variable_name(std::string_view name) {
    if (name.empty() || base::is_digit(name.front())) return false;
    return std::ranges::all_of(name, [](char c) { return base::is_alpha(c) || base::is_digit(c) || c == '_'; });
}

/// Expands one variable reference. `reference` is the text between `${` and `}`.
Result<std::string, Error> expand_reference(std::string_view reference, const Environment& environment,
                                            EmptyVariable empty) {
    const auto separator = reference.find(":-");
    const std::string name(reference.substr(0, separator));
    if (!is_variable_name(name)) {
        return Error{
            fmt::format("invalid variable reference '${{{}}}'; use ${{NAME}} or ${{NAME:-default}}", reference)};
    }
    auto value = environment(name);
    if (separator != std::string_view::npos && (!value || value->empty())) {
        const auto fallback = reference.substr(separator + 2);
        if (value && !fallback.empty() && empty == EmptyVariable::rejected)
            return Error{fmt::format("environment variable {} is empty; set it, or unset it to use the default", name)};
        return {boost::system::in_place_value, std::string(fallback)};
    }
    if (!value) return Error{fmt::format("environment variable {0} is not set; set it or use ${{{0}:-default}}", name)};
    if (!value->empty()) return {boost::system::in_place_value, *value};
    // An empty variable usually means a missing secret, and a blank setting can disable encryption.
    if (empty == EmptyVariable::rejected) return Error{fmt::format("environment variable {} is empty; set it", name)};
    return Error{fmt::format("environment variable {0} is empty; set it, or use ${{{0}:-}} if it is optional", name)};
}

}  // namespace

Environment process_environment() {
    return [](const std::string& name) -> std::optional<std::string> {
        const char* value = std::getenv(name.c_str());
        if (value == nullptr) return std::nullopt;
        return std::string(value);
    };
}

Result<std::string, Error> substitute(std::string_view text, const Environment& environment, EmptyVariable empty) {
    std::string out;
    while (true) {
        const auto start = text.find("${");
        if (start == std::string_view::npos) return {boost::system::in_place_value, out.append(text)};
        if (start > 0 && text[start - 1] == '$') {
            out.append(text.substr(0, start - 1)).append("${");
            text.remove_prefix(start + 2);
            continue;
        }
        out.append(text.substr(0, start));
        const auto end = text.find('}', start);
        if (end == std::string_view::npos) {
            return Error{"'${' has no closing '}'; use $${ for a literal '${'"};
        }
        const auto value = expand_reference(text.substr(start + 2, end - start - 2), environment, empty);
        if (!value) return value.error();
        out.append(*value);
        text.remove_prefix(end + 1);
    }
}

}  // namespace oncegate::config
