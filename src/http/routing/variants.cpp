#include "http/routing/variants.hpp"

#include <algorithm>

#include "base/text/ascii.hpp"
#include "base/text/hex.hpp"
#include "http/form/form.hpp"
#include "http/target.hpp"

namespace oncegate::http {
namespace {

/// Removes the next segment and its separator from `rest`, and returns the decoded segment.
std::string take_decoded_segment(std::string_view& rest, bool other_separators) {
    std::string segment;
    while (!rest.empty() && !base::consume(rest, '/')) {
        const int byte = rest.front() == '%' ? base::hex_byte(rest.substr(1)) : -1;
        const char c = byte < 0 ? rest.front() : static_cast<char>(byte);
        rest.remove_prefix(byte < 0 ? 1 : 3);
        if (other_separators && (c == '/' || c == '\\')) break;
        segment += c;
    }
    return segment;
}

/// Record IDs depend on this list (see PathPattern::canonical).
void remove_format_suffix(PathSegments& segments) {
    const auto dot = segments.empty() ? std::string::npos : segments.back().rfind('.');
    if (dot == std::string::npos) return;
    for (const std::string_view format : {"json", "xml", "html", "js", "csv", "txt", "yaml"}) {
        if (!base::iequals(std::string_view(segments.back()).substr(dot + 1), format)) continue;
        segments.back().resize(dot);
        if (dot == 0) segments.pop_back();
        return;
    }
}

/// Splits a path only at slashes. Express and Fastify accept a segment such as `;a` or `%20` for a placeholder.
PathSegments untrimmed_segments(std::string_view path) {
    PathSegments segments;
    while (!path.empty()) {
        if (auto segment = take_decoded_segment(path, false); !segment.empty()) segments.push_back(std::move(segment));
    }
    return segments;
}

bool is_method_override(std::string_view name) {
    return base::cgi_name_equals(name, "X-HTTP-Method-Override") || base::cgi_name_equals(name, "X-HTTP-Method") ||
           base::cgi_name_equals(name, "X-Method-Override");
}

}  // namespace

PathSegments lenient_segments(std::string_view path, PathOptions options) {
    PathSegments segments;
    while (!path.empty()) {
        const auto decoded = take_decoded_segment(path, options.other_separators);
        const auto end = std::min(decoded.find(';'), decoded.find('\0'));
        const auto segment = base::trim_ows(std::string_view(decoded).substr(0, end));
        if (options.resolve_dots && (segment == "." || segment == "..")) {
            if (segment == ".." && !segments.empty()) segments.pop_back();
        } else if (!segment.empty()) {
            segments.emplace_back(segment);
        }
    }
    remove_format_suffix(segments);
    return segments;
}

std::vector<PathSegments> path_interpretations(std::string_view path) {
    std::vector<PathSegments> all;
    all.push_back(lenient_segments(path));
    if (path.find_first_of("%\\.") != std::string_view::npos) {
        for (const auto options : {PathOptions{true, false}, PathOptions{false, true}, PathOptions{false, false}})
            all.push_back(lenient_segments(path, options));
    }
    if (path.find_first_of("%;.") != std::string_view::npos) all.push_back(untrimmed_segments(path));
    // Fastify 4 treats everything after a semicolon as the query.
    if (const auto end = path.find(';'); end != std::string_view::npos)
        all.push_back(lenient_segments(path.substr(0, end), {false, false}));
    return all;
}

std::vector<std::string_view> method_overrides(const RequestHead& head, std::span<const std::string> known) {
    std::vector<std::string_view> methods;
    const auto add = [&](std::string_view list) {
        while (!list.empty()) {
            const auto name = base::trim_ows(base::take_until(list, ','));
            for (const std::string_view method : known) {
                if (base::iequals(method, name) && std::ranges::count(methods, method) == 0) methods.push_back(method);
            }
        }
    };
    for (const auto field : head.fields) {
        if (is_method_override(field.name)) add(field.value);
    }
    if (const auto query = split_target(head.target).query; !query.empty()) {
        for (const auto& value : query_values(query.substr(1), "_method")) add(value);
    }
    return methods;
}

}  // namespace oncegate::http
