#include "core/record/probe.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/url/encode.hpp>
#include <boost/url/rfc/unreserved_chars.hpp>

#include "base/json/document.hpp"
#include "base/json/number.hpp"
#include "base/text/ascii.hpp"
#include "base/text/fold.hpp"
#include "core/credentials/names.hpp"
#include "http/content_coding.hpp"
#include "http/target.hpp"

namespace oncegate::core {

namespace {

using base::JsonDocument;

/// Returns false if a server could split `value` into several path segments. Some servers decode a path before
/// splitting it, or decode it twice.
bool is_safe_in_path(std::string_view value) {
    constexpr std::string_view unsafe_chars("/\\%\0", 4);
    return value.find_first_of(unsafe_chars) == std::string_view::npos;
}

bool has_dot_segment(std::string_view target) {
    target = target.substr(0, target.find('?'));
    while (!target.empty()) {
        const auto end = std::min(target.find('/'), target.size());
        const auto segment = target.substr(0, end);
        if (segment == "." || segment == "..") return true;
        target.remove_prefix(std::min(end + 1, target.size()));
    }
    return false;
}

/// Returns true if a header or JSON member suggests an error, or more results than the `size` of the list. Pagination
/// has no standard, so this function recognizes the common names.
bool suggests_more(std::string_view name, std::string_view value, std::size_t size) {
    if (value.empty() || value == "0") return false;
    auto word = base::letters_of(name);
    if (word.starts_with('x')) word.erase(0, 1);
    if (word == "link") return base::contains(base::to_lower(value), "next");
    if (word == "count" || (base::contains(word, "total") && !base::contains(word, "page")))
        return base::parse_integer<std::size_t>(value).value_or(0) > size;
    for (const auto* start :
         {"next", "odatanext", "hasnext", "hasmore", "cursor", "continu", "lastevaluated", "incomplete", "error"}) {
        if (word.starts_with(start)) return true;
    }
    return false;
}

/// Returns true if the JSON member whose name is at `member` is known not to be a page marker or an error. An empty
/// list releases the key, so every value beside it must be understood. The caller checks nested objects.
bool is_harmless_member(const JsonDocument& json, JsonDocument::Index member) {
    const auto is_one_of = [](std::string_view text, std::initializer_list<std::string_view> words) {
        return std::ranges::find(words, base::letters_of(text)) != words.end();
    };
    const auto name = json.text(member);
    const auto node = member + 1;
    const auto value = json.text(node);
    const bool affirms =
        is_one_of(name, {"ok", "success", "status", "done", "complete", "first", "last", "islast", "empty"});
    switch (json.kind(node)) {
        case JsonDocument::Kind::true_value: return affirms;
        case JsonDocument::Kind::false_value: return !affirms;
        case JsonDocument::Kind::array: return json.end(node) == node + 1;
        case JsonDocument::Kind::number:
            if (value == "0") return !affirms;
            return (value == "200" && is_one_of(name, {"code", "status", "statuscode"})) ||
                   (value == "1" && base::contains(base::to_lower(name), "page")) ||
                   is_one_of(name, {"limit", "size", "pagesize", "perpage", "itemsperpage", "maxresults"});
        case JsonDocument::Kind::string:
            return value.empty() || is_one_of(value, {"ok", "success", "list"}) ||
                   is_one_of(name, {"url", "href", "self", "path", "kind", "label", "first", "last", "etag",
                                    "requestid", "odatacontext"});
        case JsonDocument::Kind::null:
        case JsonDocument::Kind::object: break;
    }
    return true;
}

/// Applies suggests_more() and is_harmless_member() to the members of all objects outside `list`.
bool envelope_suggests_more(const JsonDocument& json, JsonDocument::Index list, std::size_t size) {
    for (auto node = JsonDocument::root; node < json.end(JsonDocument::root);
         node = node == list ? json.end(list) : node + 1) {
        if (json.kind(node) != JsonDocument::Kind::object) continue;
        for (const auto name : json.names(node)) {
            const auto value = name + 1;
            const bool is_set = json.kind(value) == JsonDocument::Kind::true_value || json.end(value) > value + 1;
            if (value != list && suggests_more(json.text(name), is_set ? "true" : json.text(value), size)) return true;
            const bool holds_list = value <= list && list < json.end(value);
            if (size == 0 && !holds_list && !is_harmless_member(json, name)) return true;
        }
    }
    return false;
}

}  // namespace

std::vector<std::string_view> probe_placeholders(std::string_view url) {
    std::vector<std::string_view> names;
    for (base::take_until(url, '{'); !url.empty(); base::take_until(url, '{'))
        names.push_back(base::take_until(url, '}'));
    return names;
}

bool probe_applies(const AskRule& rule, std::string_view method, std::string_view target) {
    if (!rule.post) return true;
    auto path = http::normalise_path(http::split_target(target).path);
    if (path.ends_with('/')) path.pop_back();
    return method == "POST" && (rule.post->matches(path + '/') || (!path.empty() && rule.post->matches(path)));
}

Result<ProbeRequest, Error> make_probe(const AskRule& rule, std::string_view key, const RequestSummary& original) {
    if (may_be_truncated(original.path, summary_path_bytes_max) || !probe_applies(rule, original.method, original.path))
        return Error{"the request is not a POST to the path in ask.post"};
    ProbeRequest probe;
    std::string_view rest = rule.get;
    for (probe.target = base::take_until(rest, '{'); !rest.empty();) {
        const auto name = base::take_until(rest, '}');
        const auto value = name == "key" ? key : exact_label(original, name);
        if (value.empty()) return Error{fmt::format("the label '{}' is missing or may have been altered", name)};
        const bool is_in_path = !base::contains(probe.target, "?");
        probe.target.append(boost::urls::encode(value, boost::urls::unreserved_chars));
        probe.target.append(base::take_until(rest, '{'));
        if ((is_in_path && !is_safe_in_path(value)) || has_dot_segment(probe.target))
            return Error{
                fmt::format("the {} is unsafe in a URL path; move {{{}}} to the query string of the ask.get setting",
                            name == "key" ? "idempotency key" : "label", name)};
        probe.identifier = value;
    }
    return probe;
}

bool omits_parameter(const KeyRule& rule, const ProbeRequest& probe, std::string_view target) {
    const auto query_of = [](std::string_view text) {
        base::take_until(text, '?');
        return text;
    };
    const auto sent = fmt::format("&{}&", query_of(probe.target));
    for (auto query = query_of(target); !query.empty();) {
        const auto pair = base::take_until(query, '&');
        const bool is_key = is_key_location(rule, KeyLocation::Kind::query, pair.substr(0, pair.find('=')));
        if (!is_key && !base::contains(sent, fmt::format("&{}&", pair))) return true;
    }
    return false;
}

Result<std::string, Error> select_probe_result(const AskRule& rule, std::string_view identifier,
                                               const http::Fields& fields, std::string_view body) {
    std::string decoded;
    const auto content = http::readable_content(fields, body, decoded);
    const auto json = content ? JsonDocument::read(*content) : std::nullopt;
    auto pointer = rule.result;
    const auto wildcard = pointer.find("/*/");
    const auto list = json ? base::json_find(*json, pointer.substr(0, wildcard)) : std::nullopt;
    if (!list || json->kind(*list) != JsonDocument::Kind::array)
        return Error{"the response has no JSON array at ask.result"};

    const auto element = *list + 1;
    const std::size_t size = element < json->end(*list) ? 1 : 0;
    if (size > 0 && json->end(element) != json->end(*list)) return Error{"the response has several results"};
    bool is_partial = envelope_suggests_more(*json, *list, size);
    for (const auto field : fields) is_partial = is_partial || suggests_more(field.name, field.value, size);
    if (is_partial) return Error{"the response has a member or header that may indicate an error or another page"};
    if (size == 0) return {};

    pointer.at(wildcard + 1) = '0';
    const auto member = base::json_find(*json, pointer);
    std::string value(member ? json->text(*member) : "");
    if (member && json->kind(*member) == JsonDocument::Kind::number) value = base::canonical_number(value);
    if (value != identifier) return Error{"the result does not have the requested value at ask.result"};
    return {boost::system::in_place_value, base::serialize_json(*json, element)};
}

void describe_probe_result(http::Fields& fields) {
    fields.remove_if([](const http::FieldView& field) {
        const auto name = base::to_lower(field.name);
        return name != "date" && name != "cache-control" && name != "vary" && name != "set-cookie" &&
               !name.starts_with("access-control-");
    });
    fields.add("Content-Type", "application/json");
}

}  // namespace oncegate::core
