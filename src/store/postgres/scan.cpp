#include "store/postgres/scan.hpp"

#include <algorithm>
#include <utility>

#include "base/clock.hpp"

namespace oncegate::store {
namespace {

/// The intended duration of the sweep in one step, in addition to the latency of the database.
constexpr milliseconds sweep_time{10};
constexpr int sweep_pause_factor = 20;
constexpr milliseconds pause_between_sweeps{1'000};
/// A step ends early if it has spent this long on a page with locked rows.
constexpr milliseconds max_locked_page_time{100};

milliseconds time_since(base::SteadyClock::time_point start) {
    return std::chrono::ceil<milliseconds>(base::SteadyClock::now() - start);
}

}  // namespace

struct ScanCursor::Page {
    std::size_t rows = 0;  ///< The number of rows found.
    bool more = false;     ///< The range may have further rows.
    bool has_locked_rows = false;
    bool timed_out = false;
    bool was_quick = false;  ///< A search of twice the range would not take too long.
};

Task<StoreResult<bool>> ScanCursor::step(QueryRunner& database, const Scan& scan) {
    const Position latest{scan.until_ms - scan.overlap.count()};
    if (head_.from_ms > scan.until_ms) head_ = latest;
    const auto swept = co_await sweep(database, scan);
    if (!swept) co_return swept.error();
    if (swept->more) co_return true;
    const auto page = co_await read_page(database, scan, head_, scan.until_ms, scan.limit - swept->rows);
    if (!page) co_return page.error();
    // After a timeout, the range is left to the sweep, so that it does not delay the rows that follow it.
    if (!page->more) head_ = latest;
    is_sweep_urgent_ = is_sweep_urgent_ || page->timed_out;
    co_return page->more;
}

Task<StoreResult<ScanCursor::Page>> ScanCursor::sweep(QueryRunner& database, const Scan& scan) {
    Page page;
    const bool is_paused = scan.now_ms >= swept_ms_ && scan.now_ms < swept_ms_ + sweep_pause_.count();
    if (is_paused || head_.from_ms == 0) co_return page;
    const auto started = base::SteadyClock::now();
    bool is_complete = false;
    do {
        const auto until_ms = std::min(sweep_.from_ms + sweep_range_ms_, head_.from_ms) - 1;
        const auto range_ms = until_ms + 1 - sweep_.from_ms;
        const auto read = co_await read_page(database, scan, sweep_, until_ms, scan.limit);
        if (is_timeout(read) || (read && read->timed_out)) sweep_range_ms_ = std::max<std::int64_t>(1, range_ms / 16);
        if (!read) co_return read.error();
        page = *read;
        if (page.timed_out || page.more) break;
        if (page.was_quick) sweep_range_ms_ = std::min(2 * sweep_range_ms_, unlimited);
        sweep_ = Position{until_ms + 1};
        is_complete = sweep_.from_ms >= head_.from_ms;
    } while (!is_complete && page.rows == 0 && time_since(started) < sweep_time);
    swept_ms_ = scan.now_ms;
    const bool has_backlog = page.more && !page.has_locked_rows;
    sweep_pause_ = has_backlog ? milliseconds(0) : (is_sweep_urgent_ ? 1 : sweep_pause_factor) * time_since(started);
    if (is_complete) {
        is_sweep_urgent_ = false;
        sweep_ = Position();
        sweep_range_ms_ = unlimited;
        sweep_pause_ = std::max(sweep_pause_, pause_between_sweeps);
    }
    co_return page;
}

/// Processes up to `limit` rows from `position` to `until_ms`, and moves `position` past the finished ones.
Task<StoreResult<ScanCursor::Page>> ScanCursor::read_page(QueryRunner& database, const Scan& scan, Position& position,
                                                          std::int64_t until_ms, std::size_t limit) {
    auto query = make_query(scan.find, position.from_ms, until_ms, position.finished, limit);
    query.parameters.insert(query.parameters.end(), scan.parameters.begin(), scan.parameters.end());
    const bool is_short = until_ms - position.from_ms <= short_scan_range.count();
    const auto latency = latency_ == milliseconds::max() ? milliseconds(0) : latency_;
    const auto timeout = is_short ? milliseconds(0) : scan_timeout + 2 * latency;
    const auto started = base::SteadyClock::now();
    const auto found = co_await database.query_within(timeout, std::move(query));
    Page page;
    page.timed_out = !is_short && is_timeout(found);
    if (page.timed_out) co_return page;
    if (!found) co_return found.error();
    const auto elapsed = time_since(started);
    latency_ = std::min(latency_, elapsed);
    page.was_quick = elapsed <= 2 * latency_ + sweep_time / 2;

    std::vector<ScanRow> rows;
    for (auto row : pg_rows(*found)) rows.push_back({row.integer(), row.id(), row});
    std::span<const ScanRow> remaining = rows;
    for (auto count = rows.size(); !remaining.empty();) {
        count = std::min(count, remaining.size());
        const auto processed = co_await scan.process(remaining.first(count));
        if (!processed && processed.error().kind != StoreError::Kind::locked) co_return processed.error();
        page.has_locked_rows = page.has_locked_rows || !processed;
        if (!processed && count > 1) {
            count /= 2;
            continue;
        }
        const auto finished = processed ? *processed : 1;
        for (const auto& row : remaining.first(finished)) {
            if (row.time_ms != position.from_ms) position = Position{row.time_ms};
            position.finished.push_back(row.id);
        }
        remaining = remaining.subspan(finished);
        if (finished < count || time_since(started) > elapsed + max_locked_page_time) break;
        if (processed) count *= 2;
    }
    // Without this, the next step would start before a long range of dead entries if no row is finished yet.
    if (!remaining.empty() && remaining.front().time_ms != position.from_ms)
        position = Position{remaining.front().time_ms};
    page.rows = rows.size();
    page.more = rows.size() == limit || !remaining.empty();
    co_return page;
}

}  // namespace oncegate::store
