#include "server/orphaned_keys.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <chrono>
#include <vector>

#include "config/record_identity.hpp"

namespace oncegate::server {
namespace {

constexpr std::chrono::seconds key_search_limit{3};
/// The startup scan shares a connection with requests, so it reads small pages and pauses between them.
constexpr std::size_t orphan_scan_page_size = 200;
constexpr int orphan_scan_pages = 500;
constexpr std::chrono::milliseconds orphan_scan_pause{50};

store::ListRecords unexpired_records(std::size_t limit) {
    using core::State;
    store::ListRecords query;
    query.states = {State::in_flight, State::unknown, State::completed, State::not_replayable};
    query.limit = limit;
    query.with_response_heads = false;
    return query;
}

/// Returns an error that describes the route's keys, unless the route certainly has none.
Task<Result<void, Error>> check_no_live_keys(store::Store& store, const config::Route& route,
                                             std::chrono::steady_clock::time_point deadline) {
    auto query = unexpired_records(1);
    // Without `route` in its scope, a route also uses records that were written under other route IDs.
    if (std::ranges::count(route.policy->scope, core::ScopePart::Kind::route, &core::ScopePart::kind) > 0)
        query.route = route.id();
    if (route.policy->after_ttl == core::AfterTtl::reject) query.states.push_back(core::State::tombstone);
    while (std::chrono::steady_clock::now() < deadline) {
        auto page = co_await store.execute(query);
        if (!page) co_return Error{"may have live keys (the store is unavailable)"};
        if (!page->records.empty()) co_return Error{"has live keys"};
        if (page->next.empty()) co_return Result<void, Error>();
        query.cursor = std::move(page->next);
    }
    co_return Error{"may have live keys (the search timed out)"};
}

}  // namespace

Task<Result<void, Error>> check_orphaned_keys(store::Store& store, const config::Config& previous,
                                              const config::Config& next) {
    const auto changes = config::find_identity_changes(previous, next);
    const auto deadline = std::chrono::steady_clock::now() + key_search_limit;
    std::string message;
    std::set<std::string> ids;
    for (const auto& change : changes) {
        const auto& route = *change.route;
        const auto unused = co_await check_no_live_keys(store, route, deadline);
        if (unused) continue;
        message += fmt::format("route '{}' {}, and {}; ", route.name, unused.error().message, change.reason);
        if (previous.store.abandon_keys.contains(route.id()))
            message += "its entry in store.abandon_keys was already used, so first remove the entry and reload; ";
        ids.insert(route.id());
    }
    if (ids.empty()) co_return Result<void, Error>();
    co_return Error{
        fmt::format("{}retries of the orphaned keys would execute again; to accept that, add store.abandon_keys: [{}]",
                    message, fmt::join(ids, ", "))};
}

Task<void> warn_about_orphaned_keys(store::Store& store, std::set<std::string> known_routes, telemetry::Logger& log) {
    auto query = unexpired_records(orphan_scan_page_size);
    Timer timer(co_await asio::this_coro::executor);
    for (int pages = 0; pages < orphan_scan_pages;) {
        timer.expires_after(orphan_scan_pause);
        co_await timer.async_wait(use_task);
        if (!store.reachable()) continue;
        ++pages;
        auto page = co_await store.execute(query);
        if (!page) continue;
        for (const auto& record : page->records) {
            if (!known_routes.insert(record.route).second) continue;
            log.warning(
                fmt::format("route '{0}' has live keys but no longer has a policy, so retries of these orphaned keys "
                            "may execute again; if the route was renamed and its scope is unchanged, set id: {0}",
                            record.route));
        }
        if (page->next.empty()) co_return;
        query.cursor = std::move(page->next);
    }
}

}  // namespace oncegate::server
