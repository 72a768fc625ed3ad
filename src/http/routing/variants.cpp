#include "http/routing/variants.hpp"

#include <algorithm>
#include <array>
#include <cstring>
#include <deque>
#include <unordered_set>
#include <utility>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "base/text/fold.hpp"
#include "http/form/form.hpp"
#include "http/target.hpp"

namespace oncegate::http {
namespace {

constexpr std::size_t max_path_readings = 256;
constexpr std::size_t max_path_reading_bytes = 256U << 10;
constexpr std::size_t bytes_per_delimiter = 8;

/// Removes the next segment and its separator from `rest`, and returns the decoded segment.
std::string take_decoded_segment(std::string_view& rest) {
    std::string segment;
    while (!rest.empty()) {
        const int byte = rest.front() == '%' ? base::hex_byte(rest.substr(1)) : -1;
        const char c = byte < 0 ? rest.front() : static_cast<char>(byte);
        rest.remove_prefix(byte < 0 ? 1 : 3);
        if (c == '/' || c == '\\') break;
        segment += c;
    }
    return segment;
}

/// Decodes the percent escapes whose byte satisfies `is_selected`.
template <class Predicate>
std::string decode_escapes(std::string_view text, Predicate is_selected) {
    std::string out;
    for (auto at = text.find('%'); at != std::string_view::npos; at = text.find('%')) {
        const int byte = base::hex_byte(text.substr(at + 1));
        const bool decodes = byte >= 0 && is_selected(byte);
        out.append(text.substr(0, at)).push_back(decodes ? static_cast<char>(byte) : '%');
        text.remove_prefix(at + (decodes ? 3 : 1));
    }
    return out.append(text);
}

/// Calls `append(out, segment, is_last)` for each segment of `path`, and returns `out`.
template <class Append>
std::string rebuild_path(std::string_view path, Append append) {
    std::string out;
    for (bool is_last = false; !is_last;) {
        path.remove_prefix(1);
        const auto segment = path.substr(0, path.find('/'));
        path.remove_prefix(segment.size());
        is_last = path.empty();
        append(out, segment, is_last);
    }
    return out;
}

bool is_any_slash(char c) { return c == '/' || c == '\\'; }

/// Removes and returns what a WHATWG URL parser reads as the authority of `path`, such as `x` in `/\/x/a`.
std::string_view take_path_authority(std::string_view& path) {
    if (path.size() < 2 || !is_any_slash(path[1])) return {};
    base::take_while(path, is_any_slash);
    return base::take_while(path, [](char c) { return !is_any_slash(c); });
}

// Each of the following steps is something that one kind of server does to a path that starts with a slash.

/// Fastify and Go. `%25` stays encoded, so that repeating the step does not decode the path twice.
std::string decode_except_slashes(std::string_view path) {
    return decode_escapes(path, [](int byte) { return byte != '/' && byte != '%'; });
}

/// WSGI servers.
std::string decode_slashes(std::string_view path) {
    return decode_escapes(path, [](int byte) { return byte == '/'; });
}

/// WHATWG URL parsers treat `%2e%2e` as a dot segment, but decode nothing else.
std::string decode_dots(std::string_view path) {
    return decode_escapes(path, [](int byte) { return byte == '.'; });
}

/// WHATWG URL parsers and IIS.
std::string replace_backslashes(std::string_view path) {
    std::string out(path);
    std::ranges::replace(out, '\\', '/');
    return out;
}

/// WHATWG URL parsers, as in `new URL(request.url, base)`.
std::string remove_whatwg_authority(std::string_view path) {
    take_path_authority(path);
    return std::string("/").append(path.substr(path.empty() ? 0 : 1));
}

/// RFC 3986 parsers such as Python's urlsplit(), for which only a slash ends the authority.
std::string remove_rfc3986_authority(std::string_view path) {
    if (!path.starts_with("//")) return std::string(path);
    return std::string(path.substr(std::min(path.find('/', 2), path.size())));
}

/// nginx, Rails and Fastify with `ignoreDuplicateSlashes`.
std::string merge_slashes(std::string_view path) {
    return rebuild_path(path, [](std::string& out, std::string_view segment, bool is_last) {
        if (!segment.empty() || is_last) out.append("/").append(segment);
    });
}

/// Java servlet containers.
std::string remove_parameters(std::string_view path) {
    return rebuild_path(path, [](std::string& out, std::string_view segment, bool) {
        out.append("/").append(segment.substr(0, std::min(segment.find(';'), segment.find('\0'))));
    });
}

/// Fastify 4 treats everything after a semicolon as the query.
std::string cut_at_semicolon(std::string_view path) { return std::string(path.substr(0, path.find(';'))); }

/// Servers that keep the path in a C string.
std::string cut_at_nul(std::string_view path) { return std::string(path.substr(0, path.find('\0'))); }

/// Spring trims segments, and `$` in a Python regular expression matches before a final line feed.
std::string trim_segments(std::string_view path) {
    return rebuild_path(path, [](std::string& out, std::string_view segment, bool) {
        const auto is_blank = [](char c) { return static_cast<unsigned char>(c) <= ' '; };
        base::take_while(segment, is_blank);
        while (!segment.empty() && is_blank(segment.back())) segment.remove_suffix(1);
        out.append("/").append(segment);
    });
}

/// Rails reads `/a/.json` as `/a` with a format.
std::string remove_format_segment(std::string_view path) {
    const auto slash = path.rfind('/');
    return std::string(is_format_suffix(path.substr(slash + 1)) ? path.substr(0, slash) : path);
}

constexpr std::array path_steps{
    decode_except_slashes,   decode_slashes,           decode_dots,          replace_backslashes,
    remove_whatwg_authority, remove_rfc3986_authority, resolve_dot_segments, merge_slashes,
    remove_parameters,       cut_at_semicolon,         cut_at_nul,           trim_segments,
    base::fold_to_ascii,     remove_format_segment};

/// Returns the position of the first `.php` in `path`, in any case, that `suffix` follows.
std::size_t find_script(std::string_view path, std::string_view suffix = {}) {
    auto at = path.find('.');
    while (at != path.npos && !(base::iequals(path.substr(at, 4), ".php") && path.substr(at + 4).starts_with(suffix)))
        at = path.find('.', at + 1);
    return at;
}

/// Web servers run the script `/hook.php` for `/hook.php/x`.
std::string remove_path_info(std::string_view path) {
    const auto at = find_script(path, "/");
    return std::string(at == path.npos ? path : path.substr(0, at + 4));
}

/// Symfony and Laravel route `/app.php/a` as `/a`.
std::string remove_script(std::string_view path) {
    const auto at = find_script(path, "/");
    if (at == path.npos) return std::string(path);
    return std::string(path.substr(0, path.rfind('/', at))).append(path.substr(at + 4));
}

/// The default script also receives `/index.php` and `/index.phpa`, which Symfony routes as `/` and `/a`.
std::string remove_index_script(std::string_view path) {
    constexpr std::string_view script = "/index.php";
    const auto at = base::to_lower(path).find(script);
    if (at == path.npos) return std::string(path);
    auto rest = path.substr(at + script.size());
    base::consume(rest, '/');
    return std::string(path.substr(0, at + 1)).append(rest);
}

constexpr std::array script_steps{remove_path_info, remove_script, remove_index_script};

constexpr std::string_view script_name = "SCRIPT_NAME";

/// A set of paths within the limits of path_readings(), in the order of insertion.
class ReadingSet {
 public:
    void add(std::string path) {
        if (!path.starts_with('/')) path.insert(0, 1, '/');
        if (is_too_large() || index_.contains(path)) return;
        // Each step takes much longer for a segment or an escape than for another byte.
        const auto delimiters = std::ranges::count_if(path, [](char c) { return c == '/' || c == '%'; });
        bytes_ += path.size() + bytes_per_delimiter * static_cast<std::size_t>(delimiters);
        index_.insert(paths_.emplace_back(std::move(path)));
    }
    bool is_too_large() const { return paths_.size() > max_path_readings || bytes_ > max_path_reading_bytes; }
    const std::deque<std::string>& paths() const { return paths_; }

 private:
    std::deque<std::string> paths_;
    std::unordered_set<std::string_view> index_;  ///< Refers to `paths_`, whose elements never move.
    std::size_t bytes_ = 0;
};

/// Adds the host of each authority in a list that is separated by commas or semicolons. Only elements that start with
/// `prefix` count.
void add_hosts(std::vector<std::string>& hosts, std::string_view list, std::string_view prefix = {}) {
    while (!list.empty()) {
        auto element = base::trim_ows(base::take_while(list, [](char c) { return c != ',' && c != ';'; }));
        list.remove_prefix(list.empty() ? 0 : 1);
        if (!base::iequals(element.substr(0, prefix.size()), prefix)) continue;
        element.remove_prefix(prefix.size());
        auto authority = decode_escapes(element.substr(element.rfind('@') + 1), [](int) { return true; });
        std::erase(authority, '"');
        const auto host = extract_host(authority);
        hosts.emplace_back(host.substr(0, host.find_last_not_of('.') + 1));
    }
}

}  // namespace

bool names_script(std::string_view path) { return find_script(path) != path.npos; }

bool is_method_override(std::string_view name) {
    return base::cgi_name_equals(name, "X-HTTP-Method-Override") || base::cgi_name_equals(name, "X-HTTP-Method") ||
           base::cgi_name_equals(name, "X-Method-Override");
}

std::string resolve_dot_segments(std::string_view path) {
    return rebuild_path(path, [](std::string& out, std::string_view segment, bool is_last) {
        const bool is_dots = segment == "." || segment == "..";
        if (segment == ".." && !out.empty()) out.erase(out.rfind('/'));
        if (!is_dots || is_last) out.append("/").append(is_dots ? std::string_view() : segment);
    });
}

bool is_format_suffix(std::string_view suffix) {
    constexpr std::array<std::string_view, 7> formats{".json", ".xml", ".html", ".js", ".csv", ".txt", ".yaml"};
    return std::ranges::any_of(formats, [&](std::string_view format) { return base::iequals(suffix, format); });
}

PathSegments lenient_segments(std::string_view path, DotSegments dots) {
    PathSegments segments;
    while (!path.empty()) {
        const auto decoded = take_decoded_segment(path);
        const auto end = std::min(decoded.find(';'), decoded.find('\0'));
        const auto segment = base::trim_ows(std::string_view(decoded).substr(0, end));
        if (dots == DotSegments::resolve && (segment == "." || segment == "..")) {
            if (segment == ".." && !segments.empty()) segments.pop_back();
        } else if (!segment.empty()) {
            segments.emplace_back(segment);
        }
    }
    const auto dot = segments.empty() ? std::string::npos : segments.back().rfind('.');
    if (dot != std::string::npos && is_format_suffix(std::string_view(segments.back()).substr(dot))) {
        segments.back().resize(dot);
        if (dot == 0) segments.pop_back();
    }
    return segments;
}

bool has_one_reading(std::string_view path, const Fields& fields) {
    if (!path.starts_with('/')) return true;
    const auto is_special = [](char c) { return c == '%' || c == '\\' || c == ';'; };
    return std::ranges::none_of(path, is_special) && !path.contains("//") && !path.contains("/.") &&
           !names_script(path) && !fields.contains(script_name);
}

std::optional<std::vector<std::string>> path_readings(std::string_view path, const Fields& fields,
                                                      const KeepsScript& keeps_script) {
    if (has_one_reading(path, fields)) return std::vector{std::string(path)};
    ReadingSet readings;
    readings.add(std::string(path));
    // Gunicorn removes the value of the last such header from the path, with any text before it.
    std::string_view script;
    for (const auto field : fields) {
        if (base::iequals(field.name, script_name)) script = field.value;
    }
    // Unlike std::string_view::find(), memmem() takes linear time.
    const auto* at = script.empty() ? nullptr : ::memmem(path.data(), path.size(), script.data(), script.size());
    if (at != nullptr)
        readings.add(std::string(static_cast<const char*>(at) + script.size(), path.data() + path.size()));
    for (std::size_t i = 0; i < readings.paths().size(); ++i) {
        const auto& reading = readings.paths()[i];
        for (const auto step : path_steps) readings.add(step(reading));
        if (names_script(reading) && !(keeps_script && keeps_script(reading))) {
            for (const auto step : script_steps) readings.add(step(reading));
        }
        if (readings.is_too_large()) return std::nullopt;
    }
    return std::vector<std::string>(readings.paths().begin(), readings.paths().end());
}

std::vector<std::string> host_readings(const RequestHead& head, bool is_trusted_peer) {
    std::vector<std::string> hosts;
    add_hosts(hosts, effective_host(head));
    auto path = split_target(head.target).path;
    add_hosts(hosts, take_path_authority(path));
    for (const auto field : head.fields) {
        if (is_trusted_peer && base::iequals(field.name, "X-Forwarded-Host")) add_hosts(hosts, field.value);
        if (base::iequals(field.name, "Forwarded")) add_hosts(hosts, field.value, "host=");
    }
    return hosts;
}

std::vector<std::string> method_overrides(const RequestHead& head, std::span<const std::string> known,
                                          std::string_view others) {
    std::vector<std::string> methods;
    bool has_unknown = false;
    const auto add = [&](std::string_view list) {
        while (!list.empty()) {
            std::string name(base::trim_ows(base::take_until(list, ',')));
            for (char& c : name) c = c >= 'a' && c <= 'z' ? static_cast<char>(c - 'a' + 'A') : c;
            if (!base::is_token(name) || std::ranges::contains(methods, name)) continue;
            if (std::ranges::contains(known, name) || !std::exchange(has_unknown, true))
                methods.push_back(std::move(name));
        }
    };
    for (const auto field : head.fields) {
        if (is_method_override(field.name) && !base::has_separator_except(field.name, "-_")) add(field.value);
    }
    auto query = split_target(head.target).query;
    base::consume(query, '?');
    while (!query.empty()) {
        auto value = base::take_until(query, '&');
        if (urlencoded_equals(base::take_until(value, '='), "_method")) add(decode_urlencoded(value, value.size()));
    }
    add(others);
    return methods;
}

}  // namespace oncegate::http
