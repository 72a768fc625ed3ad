#include "http/routing/route_table.hpp"

#include <algorithm>

#include <array>
#include <boost/url/encode.hpp>
#include <boost/url/rfc/unreserved_chars.hpp>
#include "base/text/ascii.hpp"
#include "base/text/hex.hpp"
#include "http/authority.hpp"
#include "http/target.hpp"

namespace oncegate::http {
namespace {

constexpr std::string_view any_segment = "{}";

/// The byte that a percent-encoding at `at` stands for, or -1.
int encoded_byte(std::string_view text, std::size_t at) {
    return text[at] == '%' ? base::hex_byte(text.substr(at + 1)) : -1;
}

/// RFC 3986 §6.2.2.1 and §6.2.2.2: unreserved characters decoded, other encodings in upper case.
std::string decode_unreserved(std::string_view text) {
    std::string out;
    out.reserve(text.size());
    for (std::size_t i = 0; i < text.size(); ++i) {
        const int byte = encoded_byte(text, i);
        if (byte < 0) {
            out += text[i];
            continue;
        }
        const char c = static_cast<char>(byte);
        out += boost::urls::encode(std::string_view(&c, 1), boost::urls::unreserved_chars);
        i += 2;
    }
    return out;
}

/// Takes the text up to the next slash off `rest`, and the slash too; `more` tells whether there was one.
std::string_view take_segment(std::string_view& rest, bool& more) {
    const auto slash = rest.find('/');
    const auto segment = rest.substr(0, slash);
    more = slash != std::string_view::npos;
    rest.remove_prefix(more ? slash + 1 : rest.size());
    return segment;
}

/// What can change in normalisation; most paths hold none of it and are matched where they lie.
bool is_normal(std::string_view path) {
    return path.find('%') == std::string_view::npos && path.find("//") == std::string_view::npos &&
           path.find("/.") == std::string_view::npos;
}

bool may_hide_separator(std::string_view path) { return path.find_first_of("%\\") != std::string_view::npos; }

/// How a server may read what could be a separator. Servers differ in each point, so every mixture is possible.
struct Reading {
    enum class Nul : std::uint8_t { kept, separates, ends };
    bool slash = false;      ///< `%2F` separates
    bool backslash = false;  ///< `%5C` and `\` separate
    Nul nul = Nul::kept;
};

/// Every reading but the plain one.
constexpr std::array<Reading, 11> other_readings{{{true, false, Reading::Nul::kept},
                                                  {false, true, Reading::Nul::kept},
                                                  {true, true, Reading::Nul::kept},
                                                  {false, false, Reading::Nul::separates},
                                                  {true, false, Reading::Nul::separates},
                                                  {false, true, Reading::Nul::separates},
                                                  {true, true, Reading::Nul::separates},
                                                  {false, false, Reading::Nul::ends},
                                                  {true, false, Reading::Nul::ends},
                                                  {false, true, Reading::Nul::ends},
                                                  {true, true, Reading::Nul::ends}}};

/// The path as a server sees it that reads it so.
std::string read_as(const Reading& reading, std::string_view path) {
    std::string out;
    out.reserve(path.size());
    for (std::size_t i = 0; i < path.size(); ++i) {
        const int byte = encoded_byte(path, i);
        if (byte == 0 && reading.nul == Reading::Nul::ends) break;
        const bool separates = (byte == '/' && reading.slash) || (byte == '\\' && reading.backslash) ||
                               (byte == 0 && reading.nul == Reading::Nul::separates);
        if (separates) {
            out += '/';
            i += 2;
        } else {
            out += path[i] == '\\' && reading.backslash ? '/' : path[i];
        }
    }
    return out;
}

bool is_placeholder(std::string_view segment) {
    return segment.size() > 2 && segment.front() == '{' && segment.back() == '}' &&
           segment.find_first_of("{}", 1) == segment.size() - 1;
}

/// Checks that a normalised path can contain the literal `segment`.
Result<void, Error> validate_literal(std::string_view segment) {
    if (segment.find('*') != std::string_view::npos)
        return Error{"an asterisk is only for /** at the end; one segment is {name}"};
    if (segment == "." || segment == "..") return Error{"dot segments are resolved before matching"};
    for (std::size_t i = 0; i < segment.size(); ++i) {
        const char c = segment[i];
        if (c == '?' || c == '#') return Error{"a pattern is a path, without query and fragment"};
        if (c <= ' ' || c > '~') return Error{"write characters outside visible ASCII percent-encoded"};
        if (c == '%' && encoded_byte(segment, i) < 0) return Error{"a percent sign needs two hexadecimal digits"};
    }
    return {};
}

bool host_matches(std::string_view wanted, std::string_view host) {
    if (wanted.empty()) return true;
    if (!wanted.starts_with("*.")) return base::iequals(wanted, host);
    const auto suffix = wanted.substr(1);
    return host.size() > suffix.size() && base::iequals(host.substr(host.size() - suffix.size()), suffix);
}

std::optional<std::size_t> first_match(const std::vector<RouteMatch>& routes, const RequestHead& head,
                                       std::string_view host, std::string_view path) {
    const auto found = std::find_if(routes.begin(), routes.end(), [&](const RouteMatch& route) {
        const bool method = route.methods.empty() ||
                            std::find(route.methods.begin(), route.methods.end(), head.method) != route.methods.end();
        return method && (!route.path || route.path->matches(path)) && host_matches(route.host, host);
    });
    if (found == routes.end()) return std::nullopt;
    return static_cast<std::size_t>(found - routes.begin());
}

}  // namespace

Result<PathPattern, Error> PathPattern::parse(std::string_view text) {
    if (!text.starts_with('/')) {
        return Error{"a path pattern begins with /"};
    }
    PathPattern pattern;
    pattern.text_ = text;
    auto rest = text.substr(1);
    for (bool more = true; more;) {
        const auto segment = take_segment(rest, more);
        if (segment == "**" && !more) {
            pattern.subtree_ = true;
        } else if (segment.empty() && more) {
            return Error{"duplicate slashes are merged before matching"};
        } else if (is_placeholder(segment)) {
            pattern.segments_.emplace_back(any_segment);
        } else if (segment.find_first_of("{}") != std::string_view::npos) {
            return Error{"braces hold the name of one whole segment: /orders/{id}"};
        } else if (const auto valid = validate_literal(segment); !valid) {
            return valid.error();
        } else {
            pattern.segments_.push_back(decode_unreserved(segment));
        }
    }
    return pattern;
}

bool PathPattern::matches(std::string_view path) const {
    // `*` and an authority are no paths: only a pattern for everything takes them.
    if (!path.starts_with('/')) return subtree_ && segments_.empty();
    auto rest = path.substr(1);
    bool more = true;
    for (const auto& wanted : segments_) {
        if (!more) return false;
        const auto segment = take_segment(rest, more);
        if (wanted == any_segment ? segment.empty() : segment != wanted) return false;
    }
    return subtree_ || !more;
}

std::string normalise_path(std::string_view raw_path) {
    if (!raw_path.starts_with('/') || is_normal(raw_path)) return std::string(raw_path);
    const auto decoded = decode_unreserved(raw_path);
    std::string_view rest = std::string_view(decoded).substr(1);
    std::string out = "/";
    for (bool more = true; more;) {
        const auto segment = take_segment(rest, more);
        if (segment.empty() || segment == ".") continue;
        if (segment == "..") {
            // `out` ends in a slash here: drop it and the segment before it, but never the root.
            if (out.size() > 1) out.erase(out.rfind('/', out.size() - 2) + 1);
            continue;
        }
        out.append(segment);
        if (more) out += '/';
    }
    return out;
}

RouteTable::RouteTable(std::vector<RouteMatch> routes)
    : methods_(common_methods.begin(), common_methods.end()), routes_(std::move(routes)) {
    for (const auto& route : routes_) {
        for (const auto& method : route.methods) {
            if (std::find(methods_.begin(), methods_.end(), method) == methods_.end()) methods_.push_back(method);
        }
    }
}

Result<std::size_t, RouteTable::Miss> RouteTable::find(const RequestHead& head) const {
    const auto raw = split_target(head.target).path;
    const auto host = host_of(effective_host(head));
    const auto found =
        is_normal(raw) ? first_match(routes_, head, host, raw) : first_match(routes_, head, host, normalise_path(raw));
    if (may_hide_separator(raw)) {
        for (const auto& reading : other_readings) {
            const auto other = read_as(reading, raw);
            if (other != raw && first_match(routes_, head, host, normalise_path(other)) != found) {
                return Miss::ambiguous;
            }
        }
    }
    if (!found) return Miss::none;
    return *found;
}

}  // namespace oncegate::http
