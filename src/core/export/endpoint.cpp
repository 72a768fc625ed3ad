#include "core/export/endpoint.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "base/text/ascii.hpp"
#include "core/record/summary.hpp"

namespace oncegate::core {

std::string endpoint_of(std::string_view method, std::string_view path) {
    if (path.empty() || may_be_truncated(path, max_summary_path_bytes)) return {};
    std::string pattern;
    while (!path.empty()) {
        const auto segment = base::take_until(path, '/');
        if (!segment.empty()) pattern.append("/").append(std::ranges::any_of(segment, base::is_digit) ? "*" : segment);
    }
    return fmt::format("{} {}", method, pattern.empty() ? "/" : pattern);
}

bool is_named_endpoint(std::string_view named, std::string_view endpoint) {
    while (!named.empty() && !endpoint.empty()) {
        const auto wanted = base::take_until(named, '/');
        const auto segment = base::take_until(endpoint, '/');
        if (wanted != segment && !(wanted.starts_with('{') && wanted.ends_with('}'))) return false;
    }
    return named.empty() && endpoint.empty();
}

}  // namespace oncegate::core
