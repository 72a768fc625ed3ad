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

/// The value of what stands between `${` and `}`.
Result<std::string, Error> value_of(std::string_view reference, const Environment& environment) {
    const auto split = reference.find(":-");
    const std::string name(reference.substr(0, split));
    if (!is_variable_name(name)) {
        return Error{fmt::format("'${{{}}}' is not ${{NAME}} or ${{NAME:-default}}", reference)};
    }
    auto value = environment(name);
    if (split != std::string_view::npos && (!value || value->empty()))
        return {boost::system::in_place_value, std::string(reference.substr(split + 2))};
    if (value) return {boost::system::in_place_value, *value};
    return Error{fmt::format("the environment variable {0} is not set; set it, or write ${{{0}:-default}}", name)};
}

}  // namespace

Environment process_environment() {
    return [](const std::string& name) -> std::optional<std::string> {
        const char* value = std::getenv(name.c_str());
        if (value == nullptr) return std::nullopt;
        return std::string(value);
    };
}

Result<std::string, Error> substitute(std::string_view text, const Environment& environment) {
    std::string out;
    while (true) {
        const auto at = text.find("${");
        if (at == std::string_view::npos) return {boost::system::in_place_value, out.append(text)};
        if (at > 0 && text[at - 1] == '$') {
            out.append(text.substr(0, at - 1)).append("${");
            text.remove_prefix(at + 2);
            continue;
        }
        out.append(text.substr(0, at));
        const auto end = text.find('}', at);
        if (end == std::string_view::npos) {
            return Error{"'${' without a '}' after it; write $${ for the two characters"};
        }
        const auto value = value_of(text.substr(at + 2, end - at - 2), environment);
        if (!value) return value.error();
        out.append(*value);
        text.remove_prefix(end + 1);
    }
}

}  // namespace oncegate::config
