#include "admin/records/incidents.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <tuple>
#include <utility>

namespace oncegate::admin {

namespace {

constexpr std::int64_t incident_gap_ms = 60'000;

using CauseKind = core::Cause::Kind;

bool is_from_upstream(const core::Cause& cause) {
    return cause.is_response() || cause.kind == CauseKind::timeout || cause.kind == CauseKind::broken ||
           cause.kind == CauseKind::unreachable;
}

/// The store ends the lease when an attempt reports its failure. An expired lease shows no such time.
bool has_duration(const UnknownOutcome& outcome) { return outcome.attempt == 1 && is_from_upstream(outcome.cause); }

}  // namespace

std::vector<Incident> group_incidents(std::vector<UnknownOutcome> outcomes) {
    std::ranges::sort(outcomes, {}, [](const auto& item) { return std::tie(item.route, item.cause, item.created_ms); });
    const auto is_boundary = [](const UnknownOutcome& a, const UnknownOutcome& b) {
        return a.route != b.route || a.cause != b.cause || b.created_ms - a.created_ms > incident_gap_ms;
    };
    std::vector<Incident> incidents;
    for (auto item = outcomes.begin(); item != outcomes.end();) {
        Incident incident{item->route, item->cause, item->created_ms};
        incident.expires_ms = item->expires_ms;
        std::vector<std::int64_t> durations;
        do {
            ++incident.count;
            ++incident.instances[item->instance];
            incident.has_receipts = incident.has_receipts && item->has_operation_id;
            incident.until_ms = item->created_ms + 1;
            incident.expires_ms = std::min(incident.expires_ms, item->expires_ms);
            if (has_duration(*item))
                durations.push_back(std::max<std::int64_t>(item->lease_until_ms - item->created_ms, 0));
            ++item;
        } while (item != outcomes.end() && !is_boundary(*(item - 1), *item));
        std::ranges::sort(durations);
        if (!durations.empty()) incident.median_ms = durations[durations.size() / 2];
        incidents.push_back(std::move(incident));
    }
    std::ranges::sort(incidents, std::greater(), [](const auto& item) { return std::pair(item.count, item.until_ms); });
    return incidents;
}

std::string incident_summary(const Incident& incident, std::string_view upstream) {
    const auto& cause = incident.cause;
    auto title = core::cause_text(cause);
    if (cause.kind == CauseKind::status) title = std::to_string(cause.status);
    if (cause.kind == CauseKind::timeout) title = "no complete response";
    if (cause.kind == CauseKind::broken) title = "connection failure";
    auto text = fmt::format("{} key{}: {}", incident.count, incident.count == 1 ? "" : "s", title);
    if (const auto ms = incident.median_ms)
        text +=
            *ms < 1000 ? fmt::format(" after {} ms", *ms) : fmt::format(" after {}.{} s", *ms / 1000, *ms / 100 % 10);
    if (!upstream.empty() && is_from_upstream(cause)) text += fmt::format(" from {}", upstream);
    return text;
}

std::string_view incident_remedy(const core::Cause& cause) {
    if (cause.is_timeout())
        return "The upstream may still be processing these requests. Find out why it is slow, or increase "
               "timeouts.response and the timeout of any gateway.";
    if (cause.status == 503)
        return "If the upstream sends 503 only before it does any work, add Retry-After to it, or set "
               "record.free_statuses to [add 503]. If a gateway reached no server, make it send Proxy-Status with "
               "attempts=0.";
    if (cause.status == 529)
        return "If the upstream sends 529 only before it does any work, add Retry-After to it, or set "
               "record.free_statuses to [add 529].";
    if (cause.status == 502)
        return "Check the gateway's log. If it reached no server, make it send Proxy-Status with attempts=0.";
    if (cause.kind == CauseKind::broken || cause.status == 520)
        return "Check whether the upstream crashed or restarted. It must finish its requests before it stops.";
    if (cause.kind == CauseKind::lease_expired)
        return "An Oncegate instance stopped, was paused or lost its store. Check its log and the store.";
    return "Look for the cause in the logs of Oncegate and the upstream for this period.";
}

}  // namespace oncegate::admin
