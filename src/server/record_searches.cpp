#include "server/record_searches.hpp"

#include <algorithm>
#include <utility>

namespace oncegate::server {

namespace {

/// A claim can commit this long after its creation time.
constexpr std::int64_t late_commit_ms = 10'000;

}  // namespace

Task<store::StoreResult<void>> RecordSearches::run(store::Store& store,
                                                   const std::vector<routing::RecordSearch>& searches,
                                                   Deadline deadline) {
    if (is_finished() || searches != searches_) start(searches);
    do {
        for (std::size_t index = 0; index < scans_.size();) {
            auto page = co_await store.execute(scans_[index].query);
            if (!page) co_return page.error();
            add_page(scans_[index], std::move(*page));
            if (scans_[index].pending.empty()) {
                scans_.erase(scans_.begin() + static_cast<std::ptrdiff_t>(index));
            } else {
                ++index;
            }
        }
    } while (!is_finished() && base::SteadyClock::now() < deadline);
    co_return store::StoreResult<void>();
}

void RecordSearches::start(const std::vector<routing::RecordSearch>& searches) {
    searches_ = searches;
    results_.assign(searches.size(), routing::SearchResult::timed_out);
    scans_.clear();
    for (std::size_t index = 0; index < searches.size(); ++index) {
        const auto& search = searches[index];
        auto scan = std::ranges::find_if(scans_, [&](const Scan& each) {
            return each.query.states == search.states && each.needs_queued_event == search.needs_queued_event;
        });
        if (scan == scans_.end()) {
            store::ListRecords query;
            query.states = search.states;
            query.with_response_heads = false;
            query.with_clock = true;
            scan = scans_.insert(scans_.end(), Scan{std::move(query), search.needs_queued_event});
        }
        scan->pending.push_back(index);
    }
    for (auto& scan : scans_) select_routes(scan);
}

/// Limits the query to the routes of the pending searches.
void RecordSearches::select_routes(Scan& scan) const {
    std::set<std::string> ids;
    for (const auto index : scan.pending)
        ids.insert(searches_[index].route_ids.begin(), searches_[index].route_ids.end());
    if (ids.contains("")) ids.clear();
    scan.query.routes.assign(ids.begin(), ids.end());
}

void RecordSearches::add_page(Scan& scan, store::ListRecords::Page page) {
    reached_ms_ = page.reached_ms;
    std::set<std::string> found;
    for (const auto& record : page.records) {
        if (!scan.needs_queued_event || record.awaits_delivery) found.insert({record.route, std::string()});
    }
    const auto is_found = [&](std::size_t index) {
        const auto& ids = searches_[index].route_ids;
        return std::ranges::any_of(found, [&](const std::string& id) { return ids.contains(id); });
    };
    for (const auto index : scan.pending) {
        if (is_found(index)) results_[index] = routing::SearchResult::found;
    }
    if (std::erase_if(scan.pending, is_found) > 0) select_routes(scan);

    auto& query = scan.query;
    const bool is_first_page = std::exchange(query.with_clock, false);
    if (is_first_page) scan.started_ms = page.now_ms;
    query.cursor = std::move(page.next);
    if (!query.cursor.empty()) return;
    // The scan goes back in time, so a second pass looks for the records that were created during the first.
    if (!is_first_page && query.created_from_ms == 0) {
        query.created_from_ms = std::max<std::int64_t>(scan.started_ms - late_commit_ms, 1);
        return;
    }
    for (const auto index : std::exchange(scan.pending, {})) results_[index] = routing::SearchResult::none;
}

}  // namespace oncegate::server
