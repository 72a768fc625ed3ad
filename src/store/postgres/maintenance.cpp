// The PostgreSQL implementation of Reap and CountRecords.

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <random>
#include <utility>
#include <vector>

#include "store/postgres/commands.hpp"
#include "store/postgres/rows.hpp"

namespace oncegate::store {
namespace {

/// The maximum number of entity locks, and of invalidations, that one step deletes.
constexpr std::size_t side_rows_max = 500;

constexpr std::int64_t million = 1'000'000;
/// The intended number of rows in a sample. A sample with less than a quarter of them is repeated with more pages.
constexpr std::int64_t sample_rows = 4000;

std::string unique_name() {
    std::array<char, 256> host{};
    ::gethostname(host.data(), host.size() - 1);
    return fmt::format("{}:{}:{}", host.data(), ::getpid(), std::random_device()());
}

/// Deletes the rows that `find` lists, and returns whether there may be more. The separate search keeps an idle step
/// read-only, which on Citus avoids a two-phase commit.
Task<StoreResult<bool>> find_and_delete(QueryRunner& database, Sql find, Sql remove, std::int64_t cutoff_ms) {
    const auto found = co_await database.query(find, cutoff_ms, side_rows_max);
    if (!found) co_return found.error();
    std::vector<RecordId> ids;
    for (auto row : pg_rows(*found)) ids.push_back(row.id());
    if (ids.empty()) co_return false;
    const auto removed = co_await database.query(remove, ids, cutoff_ms);
    if (!removed) co_return removed.error();
    co_return ids.size() == side_rows_max;
}

Task<StoreResult<Reaped>> reap_records(QueryRunner& database, std::size_t limit, std::int64_t cutoff_ms) {
    const auto found = co_await database.query(Sql::find_expired_records, cutoff_ms, limit);
    if (!found) co_return found.error();
    std::vector<RecordId> ids;
    std::vector<RecordId> with_chunks;
    std::vector<std::int64_t> creation_times;
    std::size_t bytes = 0;
    for (auto row : pg_rows(*found)) {
        if (bytes >= reap_bytes_max) break;
        const auto id = row.id();
        creation_times.push_back(row.integer());
        bytes += static_cast<std::size_t>(row.integer());
        (row.boolean() ? with_chunks : ids).push_back(id);
    }
    Reaped reaped;
    reaped.more = row_count(*found) == limit || ids.size() < row_count(*found);
    if (!with_chunks.empty()) {
        auto removal =
            make_transaction(make_query(Sql::revoke_expired_attempts, with_chunks, cutoff_ms),
                             make_query(Sql::delete_expired_chunks, with_chunks, cutoff_ms, reap_chunks_max));
        const auto removed = co_await database.execute(std::move(removal));
        if (!removed) co_return removed.error();
    }
    if (ids.empty()) co_return reaped;
    auto transaction = make_transaction(
        make_query(Sql::make_tombstones, ids, cutoff_ms), make_query(Sql::delete_expired_records, ids, cutoff_ms),
        make_query(Sql::delete_orphaned_responses, creation_times), make_query(Sql::delete_orphaned_requests, ids));
    const auto results = co_await database.execute(std::move(transaction));
    if (!results) co_return results.error();
    reaped.records = row_count((*results)[0]) + row_count((*results)[1]);
    co_return reaped;
}

/// Reads the result of a counting statement that covered `ppm` millionths of the table. Returns the extrapolated counts
/// and the number of rows that the statement saw.
std::pair<RecordCounts, std::int64_t> read_counts(const PgResult& rows, std::int64_t ppm) {
    RecordCounts counts;
    std::int64_t seen = 0;
    for (auto row : pg_rows(rows)) {
        const auto state = row.state();
        const bool is_queued = row.boolean();
        const auto number = row.integer();
        const auto estimate = static_cast<std::uint64_t>(number * million / ppm);
        seen += number;
        if (!state) continue;
        if (is_queued) counts.queued += estimate;
        switch (*state) {
            case core::State::in_flight: counts.in_flight += estimate; break;
            case core::State::unknown: (is_queued ? counts.in_flight : counts.unknown) += estimate; break;
            case core::State::completed: counts.completed += estimate; break;
            case core::State::not_replayable: counts.not_replayable += estimate; break;
            case core::State::tombstone: counts.tombstones += estimate; break;
        }
    }
    return {counts, seen};
}

}  // namespace

Maintenance::Maintenance() : name_(unique_name()) {}

Task<StoreResult<Reaped>> Maintenance::reap(QueryRunner& database, Reap command) const {
    const PgText name(name_);
    const auto leadership = co_await database.query(Sql::become_leader, name);
    if (!leadership) co_return leadership.error();
    if (row_count(*leadership) == 0) co_return Reaped();
    const auto now_ms = PgRow(*leadership).integer();
    auto reaped = co_await reap_records(database, command.limit, now_ms - command.grace.count());
    if (!reaped) co_return reaped;
    const auto more_locks =
        co_await find_and_delete(database, Sql::find_expired_locks, Sql::delete_expired_locks, now_ms);
    if (!more_locks) co_return more_locks.error();
    const auto more_invalidations = co_await find_and_delete(
        database, Sql::find_old_invalidations, Sql::delete_old_invalidations, now_ms - invalidation_window.count());
    if (!more_invalidations) co_return more_invalidations.error();
    reaped->more = reaped->more || *more_locks || *more_invalidations;
    co_return reaped;
}

Task<StoreResult<std::optional<RecordCounts>>> Maintenance::count_records(QueryRunner& database) {
    RecordCounts counts;
    for (std::int64_t ppm = sample_ppm_;; ppm = std::min(million, 8 * ppm)) {
        sample_ppm_ = std::max<std::int64_t>(1, ppm / 8);  // for the next count, if this statement times out
        const auto sample = co_await database.query(Sql::sample_records, ppm);
        if (!sample) co_return sample.error();
        const auto [estimates, seen] = read_counts(*sample, ppm);
        if (ppm < million && seen < sample_rows / 4) continue;
        counts = estimates;
        sample_ppm_ = std::clamp<std::int64_t>(ppm * sample_rows / std::max<std::int64_t>(seen, 1), 1, million);
        break;
    }
    if (counts.in_flight + counts.unknown <= exact_count_max) {
        const auto open = co_await database.query(Sql::count_open_records);
        if (!open) co_return open.error();
        const auto exact = read_counts(*open, million).first;
        counts.in_flight = exact.in_flight;
        counts.unknown = exact.unknown;
        counts.queued = exact.queued;
    }
    if (counts.unknown > 0) {
        const auto dead_letters = co_await database.query(Sql::count_dead_letters, exact_count_max);
        if (!dead_letters) co_return dead_letters.error();
        counts.dead_letters = std::min(counts.unknown, static_cast<std::uint64_t>(PgRow(*dead_letters).integer()));
    }
    co_return std::optional(counts);
}

}  // namespace oncegate::store
