#include "admin/records/filter.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "config/units.hpp"
#include "core/response/server_error.hpp"
#include "http/form/form.hpp"

namespace oncegate::admin {

namespace {

std::optional<std::int64_t> parse_time_or_age(std::string_view text, std::int64_t now_ms) {
    if (const auto age = config::parse_duration(text)) return now_ms - age->count();
    return parse_time(text);
}

bool is_status_pattern(std::string_view text) {
    return text.size() == 3 && text[0] >= '1' && text[0] <= '9' &&
           (text.ends_with("xx") || std::ranges::all_of(text, base::is_digit));
}

FilterMatch match_status(const core::Record& record, const std::vector<std::string>& patterns) {
    if (record.state != core::State::completed && record.state != core::State::tombstone) return FilterMatch::no;
    if (!record.response) return FilterMatch::unreadable;
    const auto& response = *record.response;
    const auto status = std::to_string(response.status);
    const auto matches = [&](const std::string& pattern) {
        if (pattern == "5xx") return core::is_server_error(response);
        return pattern.ends_with("xx") ? pattern[0] == status[0] : pattern == status;
    };
    return std::ranges::any_of(patterns, matches) ? FilterMatch::yes : FilterMatch::no;
}

/// Returns the segments that are not empty, with their percent escapes decoded (RFC 3986, sections 2.1 and 3.3).
std::vector<std::string> decoded_segments(std::string_view path) {
    std::vector<std::string> segments;
    while (!path.empty()) {
        const auto segment = base::take_until(path, '/');
        if (!segment.empty())
            segments.push_back(http::decode_urlencoded(segment, segment.size(), http::UrlencodedBytes::Plus::is_plus));
    }
    return segments;
}

/// For example, "/invoices/2026%2F7/pay" matches "pay", "invoices/2026%2f7" and "2026/7", but not "2026".
FilterMatch match_path(std::string_view stored, std::string_view wanted) {
    const bool is_truncated = core::may_be_truncated(stored, core::max_summary_path_bytes);
    // A path that was truncated after "pay_1" can belong to "pay_17".
    const auto segments = decoded_segments(is_truncated ? stored.substr(0, stored.rfind('/')) : stored);
    if (std::ranges::contains(segments, wanted) || !std::ranges::search(segments, decoded_segments(wanted)).empty())
        return FilterMatch::yes;
    return is_truncated ? FilterMatch::unreadable : FilterMatch::no;
}

FilterMatch match_value(std::string_view stored, std::string_view wanted) {
    const bool is_truncated = core::may_be_truncated(stored, core::max_summary_value_bytes);
    if (stored == wanted) return is_truncated ? FilterMatch::beginning : FilterMatch::yes;
    return is_truncated && wanted.starts_with(stored) ? FilterMatch::unreadable : FilterMatch::no;
}

FilterMatch match_search(const core::Record& record, const std::optional<core::RequestSummary>& summary,
                         const SearchTerm& term) {
    const auto has_prefix = [&](const IdPrefix& id) { return std::equal(id.begin(), id.end(), record.id.begin()); };
    if (std::ranges::any_of(term.ids, has_prefix) || record.trace.trace() == term.text) return FilterMatch::yes;
    if (!summary) return FilterMatch::unreadable;
    const auto is_key = [&](const std::string& key) { return core::has_key(*summary, record.id, key); };
    if (std::ranges::any_of(term.keys, is_key)) return FilterMatch::yes;
    auto result = match_value(summary->request_id, term.text);
    for (const auto& label : summary->labels) {
        result = std::max(result, match_value(label.value, term.text));
        if (const auto prefix = label.name + '='; term.text.starts_with(prefix))
            result = std::max(result, match_value(label.value, std::string_view(term.text).substr(prefix.size())));
    }
    return result;
}

/// Returns true if `text` starts with a truncated value of the summary, and can therefore be that whole value.
bool continues_truncated_value(const core::RequestSummary& summary, std::string_view text) {
    const auto continues = [text](std::string_view stored, std::size_t limit, const std::string& prefix = {}) {
        return core::may_be_truncated(stored, limit) && text.starts_with(prefix + std::string(stored));
    };
    constexpr auto limit = core::max_summary_value_bytes;
    const auto is_label = [&](const core::Label& label) {
        return continues(label.value, limit) || continues(label.value, limit, label.name + '=');
    };
    const std::string_view path = summary.path;
    // A short remainder of the last segment, such as "pay_1", would match too many other values.
    const bool is_segment = core::may_be_truncated(path, core::max_summary_path_bytes) &&
                            continues(path.substr(path.rfind('/') + 1), limit);
    return is_segment || continues(path, core::max_summary_path_bytes) || continues(summary.request_id, limit) ||
           std::ranges::any_of(summary.labels, is_label);
}

FilterMatch match_wide_search(const core::Record& record, const std::optional<core::RequestSummary>& summary,
                              const SearchTerm& term) {
    auto result = match_search(record, summary, term);
    if (!summary) return result;
    // This search never selects records for a change, so it can list one of which only the start is known to match.
    if (continues_truncated_value(*summary, term.text)) result = std::max(result, FilterMatch::beginning);
    // An ID can have a suffix, as in "pay_17.json" or "pay_17:capture".
    const auto has_suffix = [&](std::string_view segment) {
        return segment.starts_with(term.text) && segment.find_first_of(".:;", term.text.size()) == term.text.size();
    };
    if (std::ranges::any_of(decoded_segments(summary->path), has_suffix)) return FilterMatch::yes;
    return std::max(result, match_path(summary->path, term.text));
}

FilterMatch match_label(const core::RequestSummary& summary, const core::Label& wanted) {
    const auto label = std::ranges::find(summary.labels, wanted.name, &core::Label::name);
    return label == summary.labels.end() ? FilterMatch::no : match_value(label->value, wanted.value);
}

}  // namespace

Result<void, Error> RecordFilter::add(std::string_view name, std::string_view value, std::int64_t now_ms) {
    if (name == "state") {
        while (!value.empty()) {
            states.emplace_back(base::take_until(value, ','));
            if (stored_states(states.back()).empty())
                return Error{fmt::format("The state parameter must be {}.", state_names)};
        }
    } else if (name == "route") {
        route = value;
    } else if (name == "since" || name == "until") {
        if (value.empty()) return {};
        const auto time = parse_time_or_age(value, now_ms);
        if (!time) {
            return Error{fmt::format(
                "The {} parameter must be a time such as 2026-01-31T12:00:00Z, or a duration such as 15m.", name)};
        }
        (name == "since" ? since_ms : until_ms) = *time;
    } else if (name == "reason") {
        reason = base::to_lower(value);
    } else if (name == "request_id") {
        request_id = value;
    } else if (name == "search") {
        search.text = value;
    } else if (name == "q") {
        wide_search.text = value;
    } else if (name == "path") {
        if (!value.empty() && decoded_segments(value).empty())
            return Error{"The path parameter must contain a path segment, such as pay_17 or payments/pay_17."};
        path = value;
    } else if (name == "status") {
        while (!value.empty()) {
            statuses.push_back(base::to_lower(base::take_until(value, ',')));
            if (!is_status_pattern(statuses.back()))
                return Error{"The status parameter must be a status such as 500, or a class such as 5xx."};
        }
    } else if (name == "label") {
        const auto equals = value.find('=');
        if (equals == 0 || equals == std::string_view::npos) return Error{"The label parameter must be NAME=VALUE."};
        labels.push_back({std::string(value.substr(0, equals)), std::string(value.substr(equals + 1))});
    } else {
        return Error{
            "The query has an unknown parameter. The valid parameters are state, route, since, until, reason, "
            "label, request_id, status, path, search, q, limit and cursor."};
    }
    return {};
}

void RecordFilter::find_ids(const Services& services) {
    for (auto* term : {&search, &wide_search}) {
        if (term->text.empty()) continue;
        auto& [text, ids, keys] = *term;
        ids = ids_of_key(services, text);
        keys = keys_of_text(services, text);
        if (const auto id = base::from_hex<core::RecordId>(text)) ids.emplace_back(id->begin(), id->end());
        if (const auto prefix = services.log_ids.decode(text)) ids.emplace_back(prefix->begin(), prefix->end());
    }
}

bool RecordFilter::reads_summary() const {
    return !labels.empty() || !request_id.empty() || !path.empty() || !search.text.empty() || !wide_search.text.empty();
}

FilterMatch RecordFilter::match_record(const core::Record& record, const RecordRoutes& routes) const {
    using enum FilterMatch;
    if (record.created_ms < since_ms || record.created_ms >= until_ms) return no;
    auto result = statuses.empty() ? yes : match_status(record, statuses);
    const auto combine = [&result](FilterMatch match) { result = std::min(result, match); };
    // Only the summary distinguishes routes that share an ID.
    if (!route.empty() && !routes.belongs_to(record, route))
        combine(core::decode_summary(record.summary) ? no : unreadable);
    if (result == no || !reads_summary()) return result;
    const auto summary = core::decode_summary(record.summary);
    if (!search.text.empty()) combine(match_search(record, summary, search));
    if (!wide_search.text.empty()) combine(match_wide_search(record, summary, wide_search));
    if (!request_id.empty()) combine(summary ? match_value(summary->request_id, request_id) : unreadable);
    if (!path.empty()) combine(summary ? match_path(summary->path, path) : unreadable);
    for (const auto& label : labels) combine(summary ? match_label(*summary, label) : unreadable);
    return result;
}

bool RecordFilter::matches_outcome(const core::Record& record, const RecordDetails& details) const {
    const auto is_selected = [&](std::string_view state) { return has_state(record, details, state); };
    if (!states.empty() && std::ranges::none_of(states, is_selected)) return false;
    const bool is_quoted = reason.size() >= 2 && reason.starts_with('"') && reason.ends_with('"');
    const auto has_reason = [&](const core::Cause& cause) {
        if (reason == base::name_of(cause.kind)) return true;
        const auto text = core::cause_text(cause);
        if (is_quoted) return base::iequals(text, std::string_view(reason).substr(1, reason.size() - 2));
        return base::to_lower(text).contains(reason);
    };
    return has_reason(record.cause) || (details.request && has_reason(details.request->cause));
}

}  // namespace oncegate::admin
