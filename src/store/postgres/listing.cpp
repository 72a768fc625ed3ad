// The PostgreSQL implementation of ListRecords.

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <iterator>
#include <map>
#include <optional>
#include <utility>

#include "base/clock.hpp"
#include "base/text/ascii.hpp"
#include "store/citus/merge.hpp"
#include "store/postgres/commands.hpp"
#include "store/postgres/rows.hpp"

namespace oncegate::store {
namespace {

/// Limits on the work for one ListRecords command. Other commands wait for its connection.
constexpr milliseconds max_scan_time{50};
constexpr std::size_t min_scan_rows = 128;
constexpr std::size_t max_scan_rows = 8192;

/// The last record scanned. It is encoded as `CREATED_MS/ID`, with the masked ID in hexadecimal.
struct ListPosition {
    std::int64_t created_ms = 0;
    RecordId id{};
    friend auto operator<=>(const ListPosition&, const ListPosition&) = default;
};

void set_next(ListRecords::Page& page, const ListRecords& command, const ListPosition& position) {
    page.next = fmt::format("{}/{}", position.created_ms, base::to_hex(position.id));
    if (position.created_ms < command.created_until_ms) page.reached_ms = position.created_ms;
}

/// Returns the position in `cursor`, or the start of the listing if the cursor is empty or malformed.
ListPosition decode_position(const ListRecords& command, std::string_view cursor) {
    const auto created_ms = base::parse_integer<std::int64_t>(base::take_until(cursor, '/'));
    const auto id = base::from_hex<RecordId>(cursor);
    return created_ms && id ? ListPosition{*created_ms, *id} : ListPosition{command.created_until_ms, {}};
}

/// Returns whether a record with the stored state `stored` can match the filter. A record becomes `unknown` or a
/// tombstone as time passes, without a write.
bool may_match(const ListRecords& command, core::State stored) {
    if (command.matches_state(stored) || command.matches_state(core::State::tombstone)) return true;
    return stored == core::State::in_flight && command.matches_state(core::State::unknown);
}

/// Returns a transaction whose last statement scans up to `rows` records after `position`. A scan by time does so for
/// each state, and ends at `floor_ms`. If that is 0, its range is unlimited, so it has a timeout.
PgTransaction scan_queries(const ListRecords& command, const ListPosition& position, std::size_t rows,
                           std::int64_t floor_ms) {
    if (!command.id_prefix.empty())
        return make_transaction(
            make_query(Sql::list_by_id, position.id, command.padded_prefix(0), command.padded_prefix(0xFF), rows));
    using core::State;
    PgTransaction scans;
    if (floor_ms == 0) scans.queries.push_back(make_query(Sql::set_timeout, 2 * scan_timeout));
    std::vector<PgText> states;
    for (const auto state :
         {State::in_flight, State::unknown, State::completed, State::not_replayable, State::tombstone}) {
        if (may_match(command, state)) states.emplace_back(base::name_of(state));
    }
    scans.queries.push_back(make_query(Sql::list_newest, states, position.created_ms, position.id, rows,
                                       std::max(floor_ms, command.created_from_ms)));
    return scans;
}

struct ScannedRow {
    ListPosition position;
    std::string_view route;
    std::optional<core::State> state;
};

/// Merges the states in the result of scan_queries() and returns the first `limit` rows. Beyond those, a state that
/// reached its row limit could have gaps. The rows refer to `result`.
std::vector<ScannedRow> merge_scans(const ListRecords& command, const PgResult& result, std::size_t limit) {
    std::vector<ScannedRow> rows;
    for (auto row : pg_rows(result)) {
        const auto id = row.id();
        rows.push_back({{row.integer(), id}, row.bytes(), row.state()});
    }
    if (command.id_prefix.empty()) std::ranges::sort(rows, std::greater(), &ScannedRow::position);
    if (rows.size() > limit) rows.resize(limit);
    return rows;
}

/// Returns the records that still match the filters, in the order of `ids`.
std::vector<Record> read_listed(const ListRecords& command, const std::vector<RecordId>& ids, const PgResult& rows) {
    std::map<RecordId, PgRow> by_id;
    for (const auto& row : pg_rows(rows)) by_id.emplace(PgRow(row).id(), row);
    std::vector<Record> records;
    for (const auto& id : ids) {
        const auto found = by_id.find(id);
        if (found == by_id.end()) continue;
        const auto row = read_pg_record(found->second);
        const auto state =
            command.listed_state(effective_state(row.stored, row.now_ms), row.stored.route, row.stored.created_ms);
        if (!state) continue;
        // The scan compared only the bytes of the short ID.
        if (std::ranges::mismatch(command.id_prefix, row.id).in1 != command.id_prefix.end()) continue;
        auto record = decode_record(row, *state, command.with_response_heads);
        if (!record) record = decode_record(row, *state, false);  // The operator must be able to find a corrupt record.
        if (record) records.push_back(std::move(*record));
    }
    return records;
}

}  // namespace

Task<StoreResult<ListRecords::Page>> list_records(QueryRunner& database, const ListRecords& command) {
    ListRecords::Page page;
    if (command.with_clock) {
        const auto now_ms = co_await database.read_clock();
        if (!now_ms) co_return now_ms.error();
        page.now_ms = *now_ms;
    }
    auto deadline = base::SteadyClock::now() + max_scan_time;
    auto position = decode_position(command, command.cursor);
    std::vector<RecordId> ids;
    auto rows = std::clamp(command.limit + 1, min_scan_rows, max_scan_rows);
    bool has_more = true;
    // After a timeout, the scan proceeds in ranges of creation times, which limits the dead index entries it visits.
    std::int64_t floor_ms = 0;
    std::int64_t range_ms = short_scan_range.count();
    do {
        auto queries = scan_queries(command, position, rows, floor_ms);
        auto results = co_await database.execute(std::move(queries));
        const bool has_timeout = command.id_prefix.empty() && floor_ms == 0;
        if (has_timeout && is_timeout(results)) {
            const auto now_ms = co_await database.read_clock();
            if (!now_ms) co_return now_ms.error();
            floor_ms = std::max<std::int64_t>(1, std::min(position.created_ms, *now_ms) - range_ms);
            deadline = base::SteadyClock::now() + max_scan_time;
            continue;
        }
        if (!results) co_return results.error();
        const auto scanned = merge_scans(command, results->back(), rows);
        has_more = scanned.size() == rows;
        for (const auto& row : scanned) {
            if (ids.size() >= command.limit) {
                has_more = true;
                break;
            }
            position = row.position;
            if (command.listed_state(row.state, row.route, position.created_ms)) ids.push_back(position.id);
        }
        if (!has_more && floor_ms > std::max<std::int64_t>(1, command.created_from_ms)) {
            has_more = true;
            position = {floor_ms, {}};
            range_ms *= 2;
            floor_ms = std::max<std::int64_t>(1, floor_ms - range_ms);
        }
        // Only a full scan shows that this many rows can be read in the time limit. An empty range does not.
        if (scanned.size() == rows) rows = std::min(2 * rows, max_scan_rows);
    } while (has_more && ids.size() < command.limit && base::SteadyClock::now() < deadline);

    if (has_more) set_next(page, command, position);
    if (ids.empty()) co_return page;
    const auto found = co_await database.query(Sql::lookup_batch, ids, false);
    if (!found) co_return found.error();
    page.records = read_listed(command, ids, *found);
    co_return page;
}

/// The page ends where the partition that scanned least stopped. The next page reads the later records again.
ListRecords::Page merge_partitions(const ListRecords& command, std::vector<ListRecords::Page> pages) {
    const auto precedes = [&](const ListPosition& left, const ListPosition& right) {
        return command.id_prefix.empty() ? left > right : left.id < right.id;
    };
    const auto position_of = [](const Record& record) { return ListPosition{record.created_ms, masked_id(record.id)}; };
    ListRecords::Page all;
    std::optional<ListPosition> end;
    for (auto& page : pages) {
        std::ranges::move(page.records, std::back_inserter(all.records));
        all.now_ms = all.now_ms == 0 ? page.now_ms : std::min(all.now_ms, page.now_ms);
        if (page.next.empty()) continue;
        const auto stop = decode_position(command, page.next);
        if (!end || precedes(stop, *end)) end = stop;
    }
    if (end) std::erase_if(all.records, [&](const Record& record) { return precedes(*end, position_of(record)); });
    std::ranges::sort(all.records, precedes, position_of);
    if (all.records.size() > command.limit) {
        all.records.resize(command.limit);
        end = position_of(all.records.back());
    }
    if (end) set_next(all, command, *end);
    return all;
}

}  // namespace oncegate::store
