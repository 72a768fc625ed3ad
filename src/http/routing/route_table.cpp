#include "http/routing/route_table.hpp"

#include <fmt/format.h>

#include <algorithm>

#include <array>
#include <boost/url/encode.hpp>
#include <boost/url/rfc/pchars.hpp>
#include <boost/url/rfc/unreserved_chars.hpp>
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "http/field_values.hpp"
#include "http/routing/connection_options.hpp"
#include "http/target.hpp"

namespace oncegate::http {
namespace {

constexpr std::string_view any_segment = "{}";

/// Decodes the percent escape at `offset`. Returns -1 if there is no valid escape.
int encoded_byte(std::string_view text, std::size_t offset) {
    return text[offset] == '%' ? base::hex_byte(text.substr(offset + 1)) : -1;
}

/// Decodes the percent escapes of unreserved characters ("%41" becomes "A") and converts all other escapes to upper
/// case ("%2f" becomes "%2F"). See RFC 3986, sections 6.2.2.1 and 6.2.2.2.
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

/// Returns the next path segment and advances `rest` past it. Sets `more` to true if a slash followed the segment.
std::string_view take_segment(std::string_view& rest, bool& more) {
    const auto slash = rest.find('/');
    const auto segment = rest.substr(0, slash);
    more = slash != std::string_view::npos;
    rest.remove_prefix(more ? slash + 1 : rest.size());
    return segment;
}

/// Returns true if normalization cannot change `path`. This check lets most paths be matched without a copy.
bool is_normalized(std::string_view path) {
    return !path.contains('%') && !path.contains("//") && !path.contains("/.");
}

bool may_hide_separator(std::string_view path) { return path.find_first_of("%\\") != std::string_view::npos; }

/// Describes how an upstream server might treat `%2F`, backslashes and `%00` when it splits a path into segments.
/// Servers differ, so any combination of these options is possible.
struct PathDecoding {
    enum class Nul : std::uint8_t { literal, separator, terminator };
    bool slash = false;      ///< `%2F` is a separator.
    bool backslash = false;  ///< `%5C` and `\` are separators.
    Nul nul = Nul::literal;
};

/// Every combination of PathDecoding options except the default one, in which only a literal slash separates segments.
/// A request is rejected as ambiguous if any of these decodings would select a different route.
constexpr std::array<PathDecoding, 11> alternative_decodings{{{true, false, PathDecoding::Nul::literal},
                                                              {false, true, PathDecoding::Nul::literal},
                                                              {true, true, PathDecoding::Nul::literal},
                                                              {false, false, PathDecoding::Nul::separator},
                                                              {true, false, PathDecoding::Nul::separator},
                                                              {false, true, PathDecoding::Nul::separator},
                                                              {true, true, PathDecoding::Nul::separator},
                                                              {false, false, PathDecoding::Nul::terminator},
                                                              {true, false, PathDecoding::Nul::terminator},
                                                              {false, true, PathDecoding::Nul::terminator},
                                                              {true, true, PathDecoding::Nul::terminator}}};

/// Returns `path` as interpreted by a server that uses `decoding`.
std::string decode_separators(const PathDecoding& decoding, std::string_view path) {
    std::string out;
    out.reserve(path.size());
    for (std::size_t i = 0; i < path.size(); ++i) {
        const int byte = encoded_byte(path, i);
        if (byte == 0 && decoding.nul == PathDecoding::Nul::terminator) break;
        const bool separator = (byte == '/' && decoding.slash) || (byte == '\\' && decoding.backslash) ||
                               (byte == 0 && decoding.nul == PathDecoding::Nul::separator);
        if (separator) {
            out += '/';
            i += 2;
        } else {
            out += path[i] == '\\' && decoding.backslash ? '/' : path[i];
        }
    }
    return out;
}

bool is_placeholder(std::string_view segment) {
    return segment.size() > 2 && segment.front() == '{' && segment.back() == '}' &&
           segment.find_first_of("{}", 1) == segment.size() - 1;
}

/// Validates a literal segment of a route's path pattern. Rejects misplaced wildcards and segments such as ".." that
/// could never match a normalized request path.
Result<void, Error> validate_literal(std::string_view segment) {
    if (segment.contains('*')) return Error{"'*' is only allowed in a trailing /**; use {name} to match one segment"};
    if (segment == "." || segment == "..") return Error{"'.' and '..' segments are not allowed"};
    for (std::size_t i = 0; i < segment.size(); ++i) {
        const char c = segment[i];
        if (c == '?' || c == '#') return Error{"a query or fragment is not allowed"};
        if (c <= ' ' || c > '~') return Error{"characters outside visible ASCII must be percent-encoded"};
        if (c == '%' && encoded_byte(segment, i) < 0) return Error{"'%' must be followed by two hexadecimal digits"};
    }
    return {};
}

/// Removes the literal segment `pattern` from the start of `text`, and returns false if it is not there. An escape also
/// matches the character itself, because a pattern must encode some characters, as in `%24export` for FHIR's `$export`.
bool consume_literal(std::string_view& text, std::string_view pattern, bool ignore_case) {
    for (std::size_t i = 0; i < pattern.size(); ++i) {
        if (text.empty()) return false;
        const int escaped = encoded_byte(pattern, i);
        const char c = escaped < 0 ? pattern[i] : static_cast<char>(escaped);
        const bool is_escape = escaped >= 0 && encoded_byte(text, 0) == escaped;
        if (!is_escape && (ignore_case ? base::lower(text.front()) != base::lower(c) : text.front() != c)) return false;
        text.remove_prefix(is_escape ? 3 : 1);
        if (escaped >= 0) i += 2;
    }
    return true;
}

bool literal_matches(std::string_view pattern, std::string_view segment) {
    return segment == pattern || (consume_literal(segment, pattern, false) && segment.empty());
}

bool literal_resembles(std::string_view pattern, std::string_view segment, bool allows_suffix) {
    return consume_literal(segment, pattern, true) && (segment.empty() || (allows_suffix && segment.front() == '.'));
}

/// Returns the parameter name if `segment` uses another router's placeholder syntax, such as `:id`, `<int:id>`, `[id]`,
/// `$id` or `{id:int}`. As a literal, such a segment would never match. `x:cancel` is an ordinary literal.
std::optional<std::string_view> foreign_placeholder(std::string_view segment) {
    const auto is_name = [](char c) { return base::is_alpha(c) || base::is_digit(c) || c == '_' || c == '-'; };
    // OData defines these literal segments.
    for (const std::string_view literal : {"$batch", "$count", "$metadata", "$ref", "$value"}) {
        if (segment == literal) return std::nullopt;
    }
    if (is_placeholder(segment)) {
        if (segment.find_first_of(":*?=<+") == std::string_view::npos && !segment.ends_with("...}"))
            return std::nullopt;
    } else if (segment.find_first_of(":$(") != 0 && segment.find_first_of("<>[]\\^|") == std::string_view::npos &&
               !segment.contains(".:") && !segment.contains("-:")) {
        return std::nullopt;
    }
    // Flask and Django put the type before the name.
    if (segment.starts_with('<')) segment.remove_prefix(segment.find(':') + 1);
    if (segment.find_first_of(":$<[{") != 0 && !segment.ends_with('>')) return "id";
    base::take_while(segment, [&](char c) { return !is_name(c); });
    const auto name = base::take_while(segment, is_name);
    return name.empty() || base::is_digit(name.front()) ? "id" : name;
}

}  // namespace

Result<PathPattern, Error> PathPattern::parse(std::string_view text) {
    if (!text.starts_with('/')) {
        return Error{"the pattern must start with /"};
    }
    PathPattern pattern;
    pattern.text_ = text;
    pattern.subtree_ = false;
    auto rest = text.substr(1);
    for (bool more = true; more;) {
        const auto segment = take_segment(rest, more);
        if (segment == "**" && !more) {
            pattern.subtree_ = true;
        } else if (segment.empty() && more) {
            return Error{"consecutive slashes are not allowed"};
        } else if (const auto name = foreign_placeholder(segment)) {
            return Error{
                fmt::format("'{}' is not a supported placeholder; use {{{}}} to match one segment, or a trailing /** "
                            "to match several",
                            segment, *name)};
        } else if (is_placeholder(segment)) {
            pattern.segments_.emplace_back(any_segment);
        } else if (segment.find_first_of("{}") != std::string_view::npos) {
            return Error{"a placeholder must be a whole segment, as in /orders/{id}"};
        } else if (const auto valid = validate_literal(segment); !valid) {
            return valid.error();
        } else {
            pattern.segments_.push_back(decode_unreserved(segment));
        }
    }
    for (const auto& segment : pattern.segments_) {
        if (!segment.empty()) pattern.stems_.push_back(segment.substr(0, segment.find(';')));
    }
    if (!pattern.stems_.empty()) {
        auto& last = pattern.stems_.back();
        if (const auto dot = last.rfind('.'); dot != std::string::npos && dot > 0 && is_format_suffix(last.substr(dot)))
            last.resize(dot);
    }
    return pattern;
}

bool PathPattern::matches(std::string_view path) const {
    // The targets of `OPTIONS *` and `CONNECT host:port` have no path, so they match only the pattern `/**`.
    if (!path.starts_with('/')) return subtree_ && segments_.empty();
    auto rest = path.substr(1);
    bool more = true;
    for (const auto& pattern : segments_) {
        if (!more) return false;
        const auto segment = take_segment(rest, more);
        if (pattern == any_segment ? segment.empty() : !literal_matches(pattern, segment)) return false;
    }
    return subtree_ || !more;
}

std::optional<std::string> PathPattern::respell(std::string_view path) const {
    if (path == "/" || !path.starts_with('/')) return matches(path) ? std::optional<std::string>(path) : std::nullopt;
    std::string out;
    auto rest = path.substr(1);
    bool more = true;
    bool has_empty_placeholder = false;
    for (std::size_t i = 0; i < stems_.size(); ++i) {
        if (!more) return std::nullopt;
        auto segment = take_segment(rest, more);
        if (segments_[i] != any_segment) {
            const bool is_last = rest.empty();
            if (!literal_resembles(segments_[i], segment, is_last) && !literal_resembles(stems_[i], segment, is_last))
                return std::nullopt;
            segment = segments_[i];
        } else if (segment.empty()) {
            has_empty_placeholder = true;
            segment = any_segment;
        }
        out.append("/").append(segment);
    }
    if (subtree_) return more ? out.append("/").append(rest) : out;
    // Fastify accepts an empty segment for a placeholder, but not together with a missing trailing slash.
    const bool has_trailing_slash = stems_.size() < segments_.size();
    if (!rest.empty() || (has_empty_placeholder && more != has_trailing_slash)) return std::nullopt;
    return has_trailing_slash ? out + '/' : out;
}

std::string PathPattern::canonical(std::string_view path) const {
    std::string out;
    const auto segments = lenient_segments(path);
    for (std::size_t i = 0; i < segments.size(); ++i) {
        out += '/';
        out += boost::urls::encode(i < stems_.size() ? segments[i] : base::to_lower(segments[i]), boost::urls::pchars);
    }
    return out.empty() ? "/" : out;
}

std::vector<std::string> PathPattern::common_examples(const PathPattern& other) const {
    constexpr int max_extra_segments = 8;
    // Callers compare many pairs of routes, most of which differ in a literal.
    for (std::size_t i = 0; i < std::min(segments_.size(), other.segments_.size()); ++i) {
        const auto &own = segments_[i], &theirs = other.segments_[i];
        if (own != any_segment && theirs != any_segment && !literal_matches(own, theirs)) return {};
    }
    std::string path;
    for (std::size_t i = 0; i < std::max(segments_.size(), other.segments_.size()); ++i) {
        std::string_view segment = "{ID}";
        for (const auto* list : {&segments_, &other.segments_}) {
            if (i < list->size() && (*list)[i] != any_segment) segment = (*list)[i];
        }
        path.append("/").append(segment);
    }
    std::vector<std::string> examples;
    for (int extra = 0; extra <= max_extra_segments; ++extra, path += "/{ID}") {
        const std::string example = path.empty() ? "/" : path;
        if (!matches(example) || !other.matches(example)) break;
        examples.push_back(example);
    }
    return examples;
}

bool RouteMatch::matches_host(std::string_view name) const {
    if (host.empty()) return true;
    if (!host.starts_with("*.")) return base::iequals(host, name);
    const auto suffix = std::string_view(host).substr(1);
    return name.size() > suffix.size() && base::iequals(name.substr(name.size() - suffix.size()), suffix);
}

bool RouteMatch::matches_method(std::string_view method) const {
    return methods.empty() || std::ranges::contains(methods, method);
}

bool RouteMatch::matches_headers(const Fields& fields) const {
    return std::all_of(headers.begin(), headers.end(), [&](const FieldView& wanted) {
        return fields.find(wanted.name) == wanted.value && fields.count(wanted.name) == 1 &&
               !is_nominated(fields, wanted.name);
    });
}

bool RouteMatch::resembles_headers(const Fields& fields) const {
    return std::all_of(headers.begin(), headers.end(), [&](const FieldView& wanted) {
        bool found = false;
        const auto compare = [&](std::string_view value) {
            const auto without_parameters = base::trim_ows(value.substr(0, value.find(';')));
            found = found || base::iequals(value, wanted.value) || base::iequals(without_parameters, wanted.value);
        };
        for (const auto field : fields) {
            if (!base::cgi_name_equals(field.name, wanted.name)) continue;
            compare(field.value);
            for_each_element(field.value, compare);
        }
        return found;
    });
}

bool RouteMatch::matches(std::string_view method, std::string_view host_name, std::string_view normalized_path,
                         const Fields& fields) const {
    return matches_method(method) && (!path || path->matches(normalized_path)) && matches_host(host_name) &&
           matches_headers(fields);
}

std::string RouteMatch::canonical_path(std::string_view normalized_path) const {
    if (exact_path) return std::string(normalized_path);
    return path ? path->canonical(normalized_path) : PathPattern().canonical(normalized_path);
}

std::string normalize_path(std::string_view raw_path) {
    if (!raw_path.starts_with('/') || is_normalized(raw_path)) return std::string(raw_path);
    const auto decoded = decode_unreserved(raw_path);
    std::string_view rest = std::string_view(decoded).substr(1);
    std::string out = "/";
    for (bool more = true; more;) {
        const auto segment = take_segment(rest, more);
        if (segment.empty() || segment == ".") continue;
        if (segment == "..") {
            // For a ".." segment, remove the last segment of `out`, so "/a/b/" becomes "/a/". The root "/" is
            // unchanged.
            if (out.size() > 1) out.erase(out.rfind('/', out.size() - 2) + 1);
            continue;
        }
        out.append(segment);
        if (more) out += '/';
    }
    return out;
}

RouteTable::RouteTable(std::vector<RouteMatch> routes)
    : methods_(common_methods.begin(), common_methods.end()), routes_(std::move(routes)), nodes_(1) {
    for (std::size_t index = 0; const auto& route : routes_) {
        for (const auto& method : route.methods) {
            if (!std::ranges::contains(methods_, method)) methods_.push_back(method);
        }
        std::size_t node = 0;
        if (route.path) {
            for (const auto& segment : route.path->segments()) node = find_or_add_child(node, segment);
        }
        nodes_[node].routes.push_back(index++);
    }
}

std::size_t RouteTable::find_or_add_child(std::size_t parent, const std::string& segment) {
    auto& node = nodes_[parent];
    // A literal with an escape has several spellings: `%24export` also matches `$export`.
    const bool is_wildcard = segment == any_segment || segment.contains("%");
    if (is_wildcard && !node.wildcard) node.wildcard = nodes_.size();
    const auto child = is_wildcard ? *node.wildcard : node.literals.try_emplace(segment, nodes_.size()).first->second;
    if (child == nodes_.size()) nodes_.emplace_back();
    return child;
}

template <class Accept>
std::size_t RouteTable::find_below(const Node& node, std::string_view path, std::size_t limit,
                                   const Accept& accept) const {
    if (path.starts_with('/')) {
        path.remove_prefix(1);
        const auto segment = path.substr(0, path.find('/'));
        path.remove_prefix(segment.size());
        if (const auto child = node.literals.find(segment); child != node.literals.end())
            limit = find_below(nodes_[child->second], path, limit, accept);
        if (node.wildcard) limit = find_below(nodes_[*node.wildcard], path, limit, accept);
    }
    for (const auto index : node.routes) {
        if (index >= limit) break;
        if (accept(index)) return index;
    }
    return limit;
}

std::optional<std::size_t> RouteTable::find(std::string_view method, std::string_view host, std::string_view path,
                                            const Fields& fields, const Skip& skip) const {
    const auto accept = [&](std::size_t index) {
        return routes_[index].matches(method, host, path, fields) && !(skip && skip(index));
    };
    const auto first = find_below(nodes_.front(), path, routes_.size(), accept);
    return first < routes_.size() ? std::optional(first) : std::nullopt;
}

Result<std::size_t, RouteTable::Miss> RouteTable::find(const RequestHead& head, const Skip& skip) const {
    const auto raw = split_target(head.target).path;
    const auto host = extract_host(effective_host(head));
    const auto find_path = [&](std::string_view path) { return find(head.method, host, path, head.fields, skip); };
    const auto found = is_normalized(raw) ? find_path(raw) : find_path(normalize_path(raw));
    if (may_hide_separator(raw)) {
        for (const auto& decoding : alternative_decodings) {
            const auto decoded = decode_separators(decoding, raw);
            if (decoded != raw && find_path(normalize_path(decoded)) != found) {
                return Miss::ambiguous;
            }
        }
    }
    if (!found) return Miss::none;
    return *found;
}

}  // namespace oncegate::http
