// The report of repeated writes, which the console and `oncegate report` display.

#include <fmt/format.h>

#include <boost/algorithm/string/replace.hpp>
#include <boost/json/array.hpp>
#include <set>

#include "admin/endpoints.hpp"
#include "admin/overview.hpp"
#include "admin/records/json.hpp"
#include "base/text/ascii.hpp"
#include "config/units.hpp"
#include "observe/observer.hpp"

namespace oncegate::admin {

namespace json = boost::json;

namespace {

json::object write_counts_json(const observe::Counts& counts) {
    json::object causes;
    for (std::size_t i = 0; i < counts.causes.size(); ++i) causes[observe::cause_names[i]] = counts.causes[i];
    return {{"writes", counts.writes},       {"keyed", counts.keyed},      {"repeats", counts.repeats()},
            {"forwarded", counts.forwarded}, {"stopped", counts.stopped},  {"new_key", counts.new_key},
            {"no_caller", counts.no_caller}, {"causes", std::move(causes)}};
}

std::string shell_argument(std::string text) {
    const auto is_plain = [](char c) {
        return base::is_alpha(c) || base::is_digit(c) || base::contains("/:._-", {&c, 1});
    };
    if (std::ranges::all_of(text, is_plain)) return text;
    return fmt::format("'{}'", boost::replace_all_copy(text, "'", "'\\''"));
}

std::string service_url(const config::Config& config) {
    if (config.upstreams.size() != 1 || config.upstreams[0].servers.size() != 1) return "URL";
    const auto& server = config.upstreams[0].servers[0];
    if (!server.unix_path.empty()) return fmt::format("unix:{}", server.unix_path);
    const auto* cleartext = config.upstreams[0].protocol == base::Protocol::http2 ? "h2c" : "http";
    return fmt::format("{}://{}", server.is_https() ? "https" : cleartext, server.authority);
}

/// Returns the command that protects the current content paths and further ones, or null if there are no further ones.
json::value dedupe_command(const std::vector<observe::EndpointCounts>& endpoints, const config::Config& config) {
    std::set<std::string> paths;
    for (const auto& endpoint : endpoints) {
        std::string_view path = endpoint.name;
        if (base::take_until(path, ' ') != "POST" || endpoint.counts.preventable == 0) continue;
        // A final placeholder could also match other operations, such as a toggle.
        if (!path.ends_with('}') && !path.ends_with("}/") && http::PathPattern::parse(path)) paths.emplace(path);
    }
    if (paths.empty()) return nullptr;
    auto window = core::KeyRule().content_window;
    for (const auto& route : config.routes) {
        if (!route.policy || !route.policy->key.uses_content) continue;
        for (const auto& path : route.policy->key.content_paths) paths.emplace(path.text());
        window = route.policy->key.content_window;
    }
    auto command = fmt::format("oncegate proxy --to {}", shell_argument(service_url(config)));
    for (const auto& path : paths) command.append(" --dedupe ").append(shell_argument(path));
    return json::string(command.append(" --window ").append(config::duration_text(window)));
}

json::array report_notes(const observe::Counts& total, std::uint64_t listed_writes) {
    json::array notes;
    const auto add = [&notes](std::uint64_t count, std::string_view subject, std::string_view advice) {
        if (count > 0) notes.emplace_back(fmt::format("{}: {}. {}", subject, count, advice));
    };
    add(total.writes - listed_writes, "Writes that are not listed", "Their paths do not exist or are rarely used.");
    add(total.no_caller, "Repeats without a credential",
        "They were matched by client address, and --dedupe cannot protect them.");
    add(total.new_key, "Repeats with a new key", "--dedupe cannot protect them; a retry must reuse its key.");
    add(total.keyed, "Writes with a key", "A retry with the same key is not counted as a repeat.");
    notes.emplace_back(
        "Some repeats are intended. Use --dedupe only for operations that create something, and not for toggles, polls "
        "or GraphQL.");
    return notes;
}

json::object report_json(const Services& services) {
    const auto figures = services.writes.figures();
    const auto config = services.status.config();
    const auto now_ms = observe::steady_ms();
    const auto epoch_ms = base::unix_time_ms() - now_ms;
    std::vector<observe::EndpointCounts> sorted;
    for (const auto& set : figures.endpoints) sorted.insert(sorted.end(), set.begin(), set.end());
    std::ranges::sort(sorted, std::greater(),
                      [](const auto& each) { return std::pair(each.counts.repeats(), each.counts.writes); });
    json::array endpoints, history, examples;
    std::uint64_t listed_writes = 0;
    for (const auto& endpoint : sorted) {
        endpoints.emplace_back(write_counts_json(endpoint.counts)).as_object()["endpoint"] = endpoint.name;
        listed_writes += endpoint.counts.writes;
    }
    for (auto minute = std::max<std::int64_t>(0, now_ms / 60'000 - 59); minute <= now_ms / 60'000; ++minute) {
        const auto& [number, counts] = figures.minutes[static_cast<std::size_t>(minute) % figures.minutes.size()];
        history.push_back(json::object{{"start", format_time(epoch_ms + minute * 60'000)},
                                       {"forwarded", number == minute ? counts.forwarded : 0},
                                       {"stopped", number == minute ? counts.stopped : 0}});
    }
    for (const auto& write : figures.examples) {
        examples.push_back(json::object{{"time", format_time(epoch_ms + write.start_ms)},
                                        {"endpoint", write.endpoint},
                                        {"cause", observe::cause_names[static_cast<std::size_t>(*write.cause)]},
                                        {"gap_ms", write.gap_ms ? json::value(*write.gap_ms) : json::value()},
                                        {"stopped", write.handling == observe::Write::Handling::stopped}});
    }
    return {{"since", format_time(services.history.started_ms())},
            {"observing", config->store.is_none()},
            {"total", write_counts_json(figures.total)},
            {"endpoints", std::move(endpoints)},
            {"history", std::move(history)},
            {"examples", std::move(examples)},
            {"command", dedupe_command(sorted, *config)},
            {"notes", report_notes(figures.total, listed_writes)}};
}

}  // namespace

Task<Response> show_report(const Request& request) { co_return json_response(report_json(request.services)); }

}  // namespace oncegate::admin
