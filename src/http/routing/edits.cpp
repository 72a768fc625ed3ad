#include "http/routing/edits.hpp"

#include <algorithm>

#include "base/text/ascii.hpp"
#include "http/routing/route_table.hpp"
#include "http/routing/variants.hpp"
#include "http/target.hpp"

namespace oncegate::http {

void apply(const HeaderEdits& edits, Fields& fields) {
    for (const auto& name : edits.remove) fields.remove(name);
    for (const auto& [name, value] : edits.set) fields.set(name, value);
}

std::optional<std::string> PrefixRewrite::apply(std::string_view target) const {
    if (!target.starts_with('/')) return std::nullopt;
    const auto [path, query] = split_target(target);
    auto rest = path;
    for (auto segments = std::ranges::count(prefix, '/'); segments > 0; --segments) {
        base::take_while(rest, [](char c) { return c == '/'; });
        base::take_while(rest, [](char c) { return c != '/'; });
    }
    if (normalize_path(path.substr(0, path.size() - rest.size())) != prefix) return std::nullopt;
    // A URL parser in the upstream would read the first segment of `//a/b` as a host name.
    while (rest.starts_with("//")) rest.remove_prefix(1);
    return std::string(to).append(to.empty() && rest.empty() ? "/" : rest).append(query);
}

bool PrefixRewrite::is_safe_path(std::string_view path) {
    if (path.find_first_of(".%\\") == std::string_view::npos) return true;
    const auto is_dot = [](const std::string& segment) { return segment == "." || segment == ".."; };
    return !path.contains("/\\") && std::ranges::none_of(lenient_segments(path, DotSegments::keep), is_dot);
}

}  // namespace oncegate::http
