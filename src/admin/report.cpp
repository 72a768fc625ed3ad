// The report of repeated writes, which the console and `oncegate report` display.

#include <fmt/format.h>

#include <boost/json/array.hpp>
#include <ranges>

#include "admin/endpoints.hpp"
#include "admin/overview.hpp"
#include "admin/records/json.hpp"
#include "base/text/time.hpp"
#include "observe/observer.hpp"

namespace oncegate::admin {

namespace json = boost::json;

namespace {

json::object write_counts_json(const observe::Counts& counts) {
    json::object causes;
    for (std::size_t i = 0; i < counts.causes.size(); ++i)
        causes[base::enum_names<observe::Cause>[i]] = counts.causes[i];
    return {{"writes", counts.writes},   {"keyed", counts.keyed},         {"repeats", counts.repeats},
            {"new_key", counts.new_key}, {"no_caller", counts.no_caller}, {"causes", std::move(causes)}};
}

json::array ignored_header_notes(const std::vector<observe::EndpointCounts>& endpoints, bool is_observing) {
    constexpr std::size_t max_notes = 10;
    json::array notes;
    for (const auto& endpoint : endpoints) {
        if (endpoint.ignored_header.empty() || notes.size() == max_notes) continue;
        notes.emplace_back(fmt::format(
            "The header {} {} ignored on {}. To use it as a key, list it in key.from of a policy for that endpoint.",
            endpoint.ignored_header, is_observing ? "would be" : "was", endpoint.name));
    }
    return notes;
}

json::array report_notes(const observe::Counts& total, const std::vector<observe::EndpointCounts>& endpoints,
                         bool is_observing) {
    auto notes = ignored_header_notes(endpoints, is_observing);
    const auto add = [&notes](std::uint64_t count, std::string_view subject, std::string_view advice) {
        if (count > 0) notes.emplace_back(fmt::format("{}: {}. {}", subject, count, advice));
    };
    std::uint64_t listed_writes = 0;
    for (const auto& endpoint : endpoints) listed_writes += endpoint.counts.writes;
    add(total.writes - listed_writes, "Writes that are not listed", "Their paths do not exist or are rarely used.");
    add(total.no_caller, "Repeats without a qualifying credential", "They may come from different users.");
    add(total.new_key, "Repeats with a new key", "A retry must reuse its key.");
    add(total.keyed, "Writes with a key",
        is_observing ? "A retry with the same key is not counted as a repeat, but it is executed, because this "
                       "instance only observes."
                     : "A retry with the same key is not counted as a repeat.");
    notes.emplace_back(
        "Some repeats are intended, such as toggles and polls. To prevent the others, make the client send a key, or "
        "read the key from an ID in the body.");
    return notes;
}

json::object report_json(const Services& services) {
    const auto figures = services.writes.figures();
    const auto config = services.status.config();
    const auto now_ms = observe::steady_ms();
    const auto epoch_ms = base::unix_time_ms() - now_ms;
    auto sorted = figures.endpoints | std::views::join | std::ranges::to<std::vector>();
    std::ranges::sort(sorted, std::greater(),
                      [](const auto& each) { return std::pair(each.counts.repeats, each.counts.writes); });
    json::array endpoints, history, examples, intervals;
    for (const auto& endpoint : sorted) {
        auto& row = endpoints.emplace_back(write_counts_json(endpoint.counts)).as_object();
        row["endpoint"] = endpoint.name;
        if (!endpoint.ignored_header.empty()) row["ignored_header"] = endpoint.ignored_header;
    }
    for (auto minute = std::max<std::int64_t>(0, now_ms / 60'000 - 59); minute <= now_ms / 60'000; ++minute) {
        const auto& [number, counts] = figures.minutes[static_cast<std::size_t>(minute) % figures.minutes.size()];
        history.push_back(json::object{{"start", base::format_time(epoch_ms + minute * 60'000)},
                                       {"repeats", number == minute ? counts.repeats : 0}});
    }
    for (const auto& write : figures.examples) {
        examples.push_back(json::object{{"time", base::format_time(epoch_ms + write.start_ms)},
                                        {"endpoint", write.endpoint},
                                        {"cause", base::name_of(*write.cause)},
                                        {"gap_ms", write.gap_ms ? json::value(*write.gap_ms) : json::value()},
                                        {"user_agent", write.user_agent},
                                        {"request_id", write.request_id}});
    }
    for (std::size_t i = 0; const auto count : figures.total.intervals)
        intervals.push_back(json::object{{"below_seconds", observe::interval_limits[i++]}, {"count", count}});
    return {{"since", base::format_time(services.history.started_ms())},
            {"observing", config->store.is_none()},
            {"total", write_counts_json(figures.total)},
            {"endpoints", std::move(endpoints)},
            {"history", std::move(history)},
            {"examples", std::move(examples)},
            {"intervals", std::move(intervals)},
            {"notes", report_notes(figures.total, sorted, config->store.is_none())}};
}

}  // namespace

Task<Response> show_report(const Request& request) { co_return json_response(report_json(request.services)); }

}  // namespace oncegate::admin
