#include "admin/records/filter.hpp"

#include <algorithm>

#include <fmt/format.h>
#include "base/text/ascii.hpp"
#include "config/units.hpp"

namespace oncegate::admin {

namespace {

std::optional<std::int64_t> parse_time_or_age(std::string_view text, std::int64_t now_ms) {
    if (const auto age = config::parse_duration(text)) return now_ms - age->count();
    return parse_time(text);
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
    } else if (name == "label") {
        const auto equals = value.find('=');
        if (equals == 0 || equals == std::string_view::npos) return Error{"The label parameter must be NAME=VALUE."};
        labels.push_back({std::string(value.substr(0, equals)), std::string(value.substr(equals + 1))});
    } else {
        return Error{
            "The query has an unknown parameter. The valid parameters are state, route, since, until, reason, label, "
            "request_id, limit and cursor."};
    }
    return {};
}

bool RecordFilter::matches_request(const core::Record& record) const {
    if (record.created_ms < since_ms || record.created_ms >= until_ms) return false;
    if (!route.empty() && record.route != route) return false;
    if (labels.empty() && request_id.empty()) return true;
    const auto summary = core::decode_summary(record.summary);
    if (!summary || (!request_id.empty() && summary->request_id != request_id)) return false;
    return std::ranges::all_of(labels,
                               [&](const auto& label) { return std::ranges::count(summary->labels, label) > 0; });
}

bool RecordFilter::matches_outcome(const core::Record& record, const RecordDetails& details) const {
    if (!states.empty() && std::ranges::count(states, display_state(record, details)) == 0) return false;
    const auto has_reason = [&](std::string_view text) {
        return base::to_lower(text).find(reason) != std::string::npos;
    };
    return has_reason(record.reason) || (details.request && has_reason(details.request->reason));
}

}  // namespace oncegate::admin
