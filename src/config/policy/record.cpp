// The `record.*` and `replay.*` policy settings, which control how responses are stored and replayed.

#include <algorithm>
#include <array>

#include "base/text/ascii.hpp"
#include "config/format.hpp"
#include "config/policy/settings.hpp"
#include "config/units.hpp"
#include "config/yaml/readers.hpp"
#include "core/policy/enum_names.hpp"
#include "core/record/summary.hpp"

namespace oncegate::config {

namespace {

using core::AcceptEncoding;
using core::LabelRule;
using core::Policy;
using core::RecordRule;
using core::ReplayRule;
using core::StatusSet;

const Choice<AcceptEncoding> encodings{core::named_values<AcceptEncoding>()};
const Choice<ReplayRule::Content> replay_modes{core::named_values<ReplayRule::Content>()};
const Choice<ReplayRule::Date> date_modes{core::named_values<ReplayRule::Date>()};

std::optional<StatusSet> statuses(const Node& node, Diagnostics& errors) {
    return status_set(list_items(node, errors), errors);
}

/// Like statuses(), but an entry with the suffix `?` is conditional.
std::optional<StatusSet> free_statuses(const Node& node, Diagnostics& errors) {
    StatusSet all;
    StatusSet conditional;
    for (const Node* item : list_items(node, errors)) {
        auto entry = text(*item, errors);
        if (!entry) continue;
        const bool is_conditional = entry->ends_with('?');
        if (is_conditional) entry->pop_back();
        if (const auto added = add_statuses(is_conditional ? conditional : all, *entry); !added)
            errors.add(*item, added.error().message);
    }
    return all.add_conditional(conditional);
}

/// Returns true if `name` cannot be used for `replay.marker`, the header that marks a response as a replay, because it
/// would overwrite a header that HTTP or the proxy relies on.
bool is_reserved_header(std::string_view name) {
    constexpr std::array connection{"Connection", "Keep-Alive",      "TE", "Trailer", "Transfer-Encoding",
                                    "Upgrade",    "Proxy-Connection"};
    constexpr std::array response{"Content-Length", "Content-Encoding", "Content-Type", "Date",
                                  "Location",       "Retry-After",      "Set-Cookie"};
    constexpr std::array proxy{"Idempotency-Recorded", "Idempotency-Refreshed", "Idempotency-Suspected",
                               "Idempotency-Outcome"};
    const auto same = [&](std::string_view other) { return base::iequals(other, name); };
    return std::ranges::any_of(connection, same) || std::ranges::any_of(response, same) ||
           std::ranges::any_of(proxy, same);
}

std::optional<std::string> marker(const Node& node, Diagnostics& errors) {
    if (node.kind == Node::Kind::blank || (node.kind == Node::Kind::scalar && node.text.empty())) return std::string();
    auto value = field_name(node, errors);
    if (value && is_reserved_header(*value)) {
        return errors.reject(node, "'{}' is a reserved response header; choose a different name", *value);
    }
    return value;
}

bool is_label_name(std::string_view name) {
    return !name.empty() && name.size() <= core::label_name_bytes_max && name.front() >= 'a' &&
           name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_") == std::string_view::npos;
}

std::optional<LabelRule> read_label(const Node::Entry& entry, Diagnostics& errors) {
    if (!is_label_name(entry.key)) {
        return errors.reject(
            entry.value,
            "a label name must start with a letter and have at most {} lower-case letters, digits or underscores",
            core::label_name_bytes_max);
    }
    const auto source = text(entry.value, errors);
    if (!source) return std::nullopt;
    if (*source == "key") return LabelRule{entry.key, LabelRule::Source::key, {}};
    const auto kind = source->substr(0, source->find(':'));
    if (kind == "jwt" && source->size() > kind.size() + 1)
        return LabelRule{entry.key, LabelRule::Source::jwt, {{}, source->substr(kind.size() + 1)}};
    if (kind != "header" && kind != "query" && kind != "json" && kind != "form") {
        const auto hint =
            name_hint(kind, {"header:NAME", "query:NAME", "json:/POINTER", "form:NAME", "jwt:CLAIM", "key"});
        return errors.reject(entry.value, "'{}' is not a valid label source{}", *source, hint);
    }
    auto location = key_location(entry.value, errors);
    if (!location) return std::nullopt;
    return LabelRule{entry.key, LabelRule::Source::request, std::move(*location)};
}

std::optional<std::vector<LabelRule>> read_labels(const Node& node, Diagnostics& errors) {
    if (node.kind != Node::Kind::mapping)
        return errors.reject(node,
                             "expected a mapping from label names to sources, such as {{ order: json:/order_id }}");
    if (node.entries.size() > core::labels_max)
        return errors.reject(node, "must not have more than {} labels", core::labels_max);
    std::vector<LabelRule> labels;
    for (const auto& entry : node.entries) {
        if (auto label = read_label(entry, errors)) labels.push_back(std::move(*label));
    }
    return labels;
}

}  // namespace

std::vector<Setting> record_settings() {
    return {
        field<&Policy::record, &RecordRule::free_statuses>("record.free_statuses", free_statuses),
        field<&Policy::record, &RecordRule::unknown_statuses>("record.unknown_statuses", statuses),
        field<&Policy::record, &RecordRule::upstream_decides>("record.upstream_decides", flag),
        field<&Policy::record, &RecordRule::body_limit>("record.body_limit", Size{}),
        field<&Policy::record, &RecordRule::exclude_headers>("record.exclude_headers", field_names),
        field<&Policy::record, &RecordRule::respect_no_store>("record.respect_no_store", flag),
        field<&Policy::record, &RecordRule::accept_encoding>("record.accept_encoding", encodings),
        field<&Policy::record, &RecordRule::labels>("record.labels", read_labels),
        field<&Policy::replay, &ReplayRule::mode>("replay.mode", replay_modes),
        field<&Policy::replay, &ReplayRule::marker>("replay.marker", marker),
        field<&Policy::replay, &ReplayRule::date>("replay.date", date_modes),
        field<&Policy::replay, &ReplayRule::exclude_headers>("replay.exclude_headers", field_names),
    };
}

}  // namespace oncegate::config
