#include "core/record/probe.hpp"

#include <fmt/format.h>

#include <boost/url/encode.hpp>
#include <boost/url/rfc/unreserved_chars.hpp>

#include "base/json/document.hpp"
#include "base/json/number.hpp"
#include "base/text/ascii.hpp"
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
        const auto segment = base::take_until(target, '/');
        if (segment == "." || segment == "..") return true;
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
    auto path = http::normalize_path(http::split_target(target).path);
    if (path.ends_with('/')) path.pop_back();
    return method == "POST" && (rule.post->matches(path + '/') || (!path.empty() && rule.post->matches(path)));
}

ProbePlan plan_probes(const AskRule& rule, std::string_view key, KeySpelling first, KeySpelling retry) {
    if (!rule.get.contains("{key}")) return {{std::string(key)}};
    const bool is_known = first != KeySpelling::unknown;
    return {stored_forms(key, is_known ? first : retry), is_known};
}

Result<ProbeRequest, Error> make_probe(const AskRule& rule, std::string_view key, const RequestSummary& original) {
    if ((rule.post && may_be_truncated(original.path, max_summary_path_bytes)) ||
        !probe_applies(rule, original.method, original.path))
        return Error{"the request is not a POST to the path in ask.post"};
    ProbeRequest probe;
    std::string_view rest = rule.get;
    for (probe.target = base::take_until(rest, '{'); !rest.empty();) {
        const auto name = base::take_until(rest, '}');
        const auto value = name == "key" ? key : exact_label(original, name);
        if (value.empty()) return Error{fmt::format("the label '{}' is missing or may have been altered", name)};
        const bool is_in_path = !probe.target.contains("?");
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
        if (!is_key && !sent.contains(fmt::format("&{}&", pair))) return true;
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
    if (element == json->end(*list)) {
        if (rule.release_if_empty) return {};
        return Error{"the list is empty, and ask.release_if_empty is not set"};
    }
    if (json->end(element) != json->end(*list)) return Error{"the response has several results"};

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
