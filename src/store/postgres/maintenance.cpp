// The PostgreSQL implementation of Reap and CountRecords, and the cursors of the delivery queue.

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <map>
#include <random>
#include <span>
#include <utility>
#include <vector>

#include "base/clock.hpp"
#include "base/system_resources.hpp"
#include "store/citus/placement.hpp"
#include "store/postgres/commands.hpp"
#include "store/postgres/parameters.hpp"
#include "store/postgres/rows.hpp"

namespace oncegate::store {
namespace {

/// The maximum number of entity locks, and that of guards, that one step deletes.
constexpr std::size_t max_expired_locks = 500;

constexpr milliseconds lock_search_interval{1'000};
/// Half of the lease in become_leader.sql. Each renewal leaves a row version that an old snapshot retains.
constexpr milliseconds leader_renewal_interval{5'000};
constexpr std::size_t max_queue_cursors = 64;

constexpr milliseconds count_timeout = 2 * scan_timeout;
constexpr milliseconds full_count_retry_delay{60'000};
/// A claim that takes longer than this to commit is counted only by a count of the whole index.
constexpr milliseconds count_overlap{2'000};

/// A server process reports its row counts at most once a second, and ten seconds after it becomes idle.
constexpr milliseconds statistics_lag{11'000};

constexpr std::int64_t million = 1'000'000;
/// The intended number of rows in a sample. A sample with less than a quarter of them is repeated with more pages.
constexpr std::int64_t sample_rows = 4000;

std::string unique_name() { return fmt::format("{}:{}:{}", base::host_name(), ::getpid(), std::random_device()()); }

/// Returns whether less than `period` has passed since `then_ms`. A clock that was set back ends the period.
bool is_within(milliseconds period, std::int64_t then_ms, std::int64_t now_ms) {
    return now_ms >= then_ms && now_ms < then_ms + period.count();
}

/// Starts a transaction whose loss in a crash is harmless, because a later step repeats it.
PgTransaction repeatable_transaction() { return make_transaction(make_query(Sql::commit_asynchronously)); }

/// Returns those of `entities` that have a stored request in any partition.
Task<StoreResult<std::vector<RecordId>>> find_needed_locks(QueryRunner& database, std::vector<RecordId> entities) {
    std::vector<RecordId> needed;
    for (std::size_t partition = 0; partition < database.partition_count(); ++partition) {
        auto transaction = make_transaction(make_query(Sql::find_needed_locks, entities));
        const auto found = co_await database.execute(std::move(transaction), id_in_partition(partition));
        if (!found) co_return found.error();
        for (auto row : pg_rows(found->front())) needed.push_back(row.id());
    }
    co_return needed;
}

/// Deletes the rows of find_expired_locks.sql that are not held, and postpones those that a stored request needs.
Task<StoreResult<std::size_t>> delete_locks(QueryRunner& database, std::span<const ScanRow> rows, std::int64_t now_ms) {
    // Another node may be unavailable. The sweep finds these locks again, and records continue to expire.
    const auto after_error = [&](const StoreError& error) {
        return database.partition_count() > 1 ? StoreResult<std::size_t>(rows.size()) : error;
    };
    std::vector<RecordId> holders;
    for (auto row : rows) holders.push_back(row.rest.id());
    const auto running = co_await find_running_holders(database, holders);
    if (!running) co_return after_error(running.error());
    std::vector<RecordId> entities;
    for (std::size_t index = 0; index < rows.size(); ++index) {
        if (!std::ranges::contains(*running, holders[index])) entities.push_back(rows[index].id);
    }
    if (entities.empty()) co_return rows.size();
    const auto needed = co_await find_needed_locks(database, entities);
    if (!needed) co_return after_error(needed.error());
    auto transaction = repeatable_transaction();
    transaction.queries.push_back(make_query(Sql::postpone_locks, *needed, now_ms, needed_lock_retention));
    transaction.queries.push_back(make_query(Sql::delete_expired_locks, entities, now_ms));
    const auto deleted = co_await database.execute(std::move(transaction));
    if (!deleted) co_return deleted.error();
    co_return rows.size();
}

/// Deletes the rows of find_expired_guards.sql whose holders are gone, and postpones the others. A holder that appears
/// after it was read takes its guard again, which changes the nonce.
Task<StoreResult<std::size_t>> delete_guards(QueryRunner& database, std::span<const ScanRow> rows,
                                             std::int64_t now_ms) {
    std::vector<RecordId> holders;
    for (auto row : rows) holders.push_back(row.rest.full_id());
    const auto results = co_await query_partitions(database, Sql::find_live_holders, std::move(holders));
    if (!results && database.partition_count() > 1) co_return rows.size();  // As in delete_locks().
    if (!results) co_return results.error();
    std::map<RecordId, std::int64_t> purge_times;
    for (const auto& result : *results) {
        for (auto row : pg_rows(result)) purge_times.insert({row.id(), row.integer()});
    }
    auto transaction = repeatable_transaction();
    std::vector<GuardId> ids;
    std::vector<OwnerToken> nonces;
    for (auto row : rows) {
        const GuardId id(row.id);
        const auto guard = read_guard(row.rest);
        if (const auto live = purge_times.find(masked_id(guard.holder)); live != purge_times.end()) {
            const auto expires_ms = postponed_guard_expiry(live->second, now_ms);
            transaction.queries.push_back(swap_query({id, guard.nonce, guard, expires_ms}));
        } else {
            ids.push_back(id);
            nonces.push_back(guard.nonce);
        }
    }
    transaction.queries.push_back(make_query(Sql::delete_guards, ids, nonces));
    const auto written = co_await database.execute(std::move(transaction));
    if (!written) co_return written.error();
    co_return rows.size();
}

/// Deletes the rows of find_expired_records.sql and adds them to `reaped`. A record with chunks loses some of
/// them instead, and is not finished.
Task<StoreResult<std::size_t>> delete_records(QueryRunner& database, std::span<const ScanRow> rows,
                                              std::int64_t cutoff_ms, Reaped& reaped) {
    std::vector<RecordId> ids;
    std::vector<RecordId> with_chunks;
    std::vector<std::int64_t> creation_times;
    std::size_t bytes = 0;
    std::size_t finished = 0;
    for (auto row : rows) {
        if (bytes >= max_reap_bytes) break;
        creation_times.push_back(row.rest.integer());
        bytes += static_cast<std::size_t>(row.rest.integer());
        (row.rest.boolean() ? with_chunks : ids).push_back(row.id);
        if (with_chunks.empty()) ++finished;
    }
    auto transaction = repeatable_transaction();
    auto& queries = transaction.queries;
    if (!ids.empty()) {
        queries.push_back(make_query(Sql::find_expired_dead_letters, ids, cutoff_ms));
        queries.push_back(make_query(Sql::make_tombstones, ids, cutoff_ms));
        queries.push_back(make_query(Sql::delete_expired_records, ids, cutoff_ms));
        queries.push_back(make_query(Sql::delete_orphaned_responses, creation_times));
        queries.push_back(make_query(Sql::delete_orphaned_requests, ids));
    }
    if (!with_chunks.empty()) {
        queries.push_back(make_query(Sql::revoke_expired_attempts, with_chunks, cutoff_ms));
        queries.push_back(make_query(Sql::delete_expired_chunks, with_chunks, cutoff_ms, max_reap_chunks));
    }
    const auto results = co_await database.execute(std::move(transaction));
    if (!results) co_return results.error();
    if (ids.empty()) co_return finished;
    for (auto row : pg_rows((*results)[1]))
        reaped.dead_letters.push_back({row.full_id(), row.text(), row.integer(), row.text()});
    reaped.records += row_count((*results)[2]) + row_count((*results)[3]);
    co_return finished;
}

/// Reads the result of a counting statement that covered `ppm` millionths of the table. Returns the extrapolated counts
/// and the number of rows that the statement saw.
std::pair<RecordCounts, std::int64_t> read_counts(const PgResult& rows, std::int64_t ppm) {
    RecordCounts counts;
    std::int64_t seen = 0;
    for (auto row : pg_rows(rows)) {
        const auto state = row.state();
        const bool is_queued = row.boolean();
        const bool has_operation_id = row.boolean();
        const auto number = row.integer();
        const auto estimate = static_cast<std::uint64_t>(number * million / ppm);
        seen += number;
        if (!state) continue;
        if (is_queued) counts.queued += estimate;
        if (has_operation_id) counts.with_receipts += estimate;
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

Task<StoreResult<Reaped>> Maintenance::reap(QueryRunner& database, Reap command) {
    auto state = load(expiry_);
    auto reaped = co_await reap_step(database, command, state);
    save(expiry_, std::move(state));
    co_return reaped;
}

Task<StoreResult<Reaped>> Maintenance::reap_step(QueryRunner& database, Reap command, Expiry& state) const {
    const auto clock = co_await database.read_clock();
    if (!clock) co_return clock.error();
    const auto now_ms = *clock;
    Reaped reaped{.is_leader = false};
    if (!is_within(leader_renewal_interval, state.renewed_ms, now_ms)) {
        auto renewal = repeatable_transaction();
        renewal.queries.push_back(make_query(Sql::become_leader, PgText(name_)));
        const auto renewed = co_await database.execute(std::move(renewal));
        // Several leaders only duplicate work, so a lock on the leader's row does not stop expiry.
        if (!renewed && renewed.error().kind != StoreError::Kind::locked) co_return renewed.error();
        if (renewed) state.is_leader = row_count(renewed->back()) > 0;
        if (renewed && !state.is_leader) co_return reaped;
        state.renewed_ms = now_ms;
    }
    reaped.is_leader = state.is_leader;

    Scan records{Sql::find_expired_records, {}, now_ms, now_ms - command.grace.count(), {}, command.limit};
    records.process = [&](auto rows) { return delete_records(database, rows, records.until_ms, reaped); };
    const auto more_records = co_await state.records.step(database, records);
    if (!more_records) co_return more_records.error();
    reaped.more = *more_records;
    if (is_within(lock_search_interval, state.searched_ms, now_ms)) co_return reaped;

    Scan locks{Sql::find_expired_locks, {}, now_ms, now_ms, {}, max_expired_locks};
    locks.process = [&](auto rows) { return delete_locks(database, rows, now_ms); };
    const auto more_locks = co_await state.locks.step(database, locks);
    if (!more_locks) co_return more_locks.error();
    Scan guards{Sql::find_expired_guards, {}, now_ms, records.until_ms, {}, max_expired_locks};
    guards.process = [&](auto rows) { return delete_guards(database, rows, now_ms); };
    const auto more_guards = co_await state.guards.step(database, guards);
    if (!more_guards) co_return more_guards.error();
    if (*more_locks || *more_guards) {
        reaped.more = true;
    } else {
        state.searched_ms = now_ms;
    }
    co_return reaped;
}

Task<StoreResult<bool>> Maintenance::scan_queue(QueryRunner& database, const Scan& scan,
                                                const std::vector<std::string>& exclusions) {
    ScanCursor cursor;
    {
        const std::lock_guard lock(mutex_);
        if (queue_cursors_.size() > max_queue_cursors) queue_cursors_.clear();
        cursor = queue_cursors_[exclusions];
    }
    auto more = co_await cursor.step(database, scan);
    const std::lock_guard lock(mutex_);
    queue_cursors_[exclusions] = std::move(cursor);
    co_return more;
}

Task<StoreResult<std::optional<RecordCounts>>> Maintenance::count_records(QueryRunner& database) {
    auto state = load(counting_);
    const auto started = base::SteadyClock::now();
    auto counts = co_await count_step(database, state);
    save(counting_, std::move(state));
    if (!counts || !*counts) co_return counts;
    const auto& found = **counts;
    const auto unknown = found.has_timed_out ? std::nullopt : std::optional(found.unknown);
    auto publication = repeatable_transaction();
    publication.queries.push_back(
        make_query(Sql::publish_counts, std::chrono::ceil<milliseconds>(base::SteadyClock::now() - started),
                   found.in_flight, unknown, found.with_receipts, found.completed, found.not_replayable,
                   found.tombstones, found.queued, found.dead_letters, found.used_bytes, found.oldest_queued_age));
    co_await database.execute(std::move(publication));  // After an error, the other instances count for themselves.
    co_return counts;
}

Task<StoreResult<PublishedCounts>> read_published_counts(QueryRunner& database) {
    const auto rows = co_await database.query(Sql::read_counts);
    if (!rows && rows.error().certainty == StoreError::Certainty::uncertain) co_return rows.error();
    // A lock or a missing privilege on this table must not affect the requests that share the connection.
    PublishedCounts published;
    if (!rows || row_count(*rows) == 0) {
        published.error = rows ? "the table maintenance_leader is empty" : rows.error().detail;
        co_return published;
    }
    PgRow row(*rows);
    published.lease = milliseconds(row.integer());
    published.age = milliseconds(row.integer());
    if (published.age.count() < 0) co_return published;
    auto& counts = published.counts.emplace();
    counts.has_timed_out = row.boolean();
    for (auto* number : {&counts.in_flight, &counts.unknown, &counts.with_receipts, &counts.completed,
                         &counts.not_replayable, &counts.tombstones, &counts.queued, &counts.dead_letters})
        *number = static_cast<std::uint64_t>(row.integer());
    counts.is_approximate = counts.in_flight + counts.unknown > max_exact_count;
    counts.used_bytes = row.integer();
    counts.used_bytes_lag = statistics_lag + published.age;
    if (const auto oldest = row.integer(); oldest >= 0) counts.oldest_queued_age = milliseconds(oldest);
    co_return published;
}

/// Returns estimates from the first sample that is large enough, or from the largest one that does not time out.
Task<StoreResult<RecordCounts>> Maintenance::sample_records(QueryRunner& database, Counting& state) {
    std::optional<RecordCounts> counts;
    const auto rows = sample_rows / std::min<std::int64_t>(static_cast<std::int64_t>(database.partition_count()), 10);
    bool has_timed_out = false;
    for (std::int64_t ppm = state.sample_ppm;;) {
        const auto sample = co_await database.query_within(count_timeout, make_query(Sql::sample_records, ppm));
        if (is_timeout(sample) && counts) co_return *counts;
        if (!sample) {
            state.sample_ppm = ppm = std::max<std::int64_t>(1, ppm / 8);
            if (!is_timeout(sample) || std::exchange(has_timed_out, true)) co_return sample.error();
            continue;
        }
        const auto [estimates, seen] = read_counts(*sample, ppm);
        counts = estimates;
        state.sample_ppm = ppm;
        if (has_timed_out) co_return estimates;
        if (ppm == million || seen >= rows / 4) {
            state.sample_ppm = std::clamp<std::int64_t>(ppm * rows / std::max<std::int64_t>(seen, 1), 1, million);
            co_return estimates;
        }
        ppm = std::min(million, 8 * ppm);
    }
}

/// Counts the open records exactly, or returns nullopt if that takes too long. Under an old snapshot, every finished
/// record leaves an entry among the open ones in the index. The count then reads only the records that were open at
/// the previous count and those created since.
Task<StoreResult<std::optional<RecordCounts>>> Maintenance::count_open_records(QueryRunner& database, Counting& state) {
    const auto now_ms = co_await database.read_clock();
    if (!now_ms) co_return now_ms.error();
    for (int tries = 0; tries < 2; ++tries) {
        const bool is_full = tries == 0;
        if (is_full ? is_within(full_count_retry_delay, state.timed_out_ms, *now_ms) : state.counted_ms == 0) continue;
        const auto from_ms = is_full ? 0 : state.counted_ms - count_overlap.count();
        auto times = state.open_times;
        std::erase_if(times, [&](std::int64_t created_ms) { return created_ms >= from_ms; });
        const auto open =
            co_await database.query_within(count_timeout, make_query(Sql::count_open_records, from_ms, times));
        if (is_timeout(open)) {
            if (is_full) state.timed_out_ms = *now_ms;
            continue;
        }
        if (!open) co_return open.error();
        state.counted_ms = *now_ms;
        state.open_times.clear();
        for (auto row : pg_rows(*open)) {
            for (int column = 0; column < 4; ++column) row.bytes();
            state.open_times.push_back(row.integer());
        }
        co_return std::optional(read_counts(*open, million).first);
    }
    state.counted_ms = 0;
    co_return std::optional<RecordCounts>();
}

Task<StoreResult<std::optional<RecordCounts>>> Maintenance::count_step(QueryRunner& database, Counting& state) {
    const auto estimates = co_await sample_records(database, state);
    if (!estimates) co_return estimates.error();
    auto counts = *estimates;
    counts.is_approximate = counts.in_flight + counts.unknown > max_exact_count;
    if (!counts.is_approximate) {
        const auto open = co_await count_open_records(database, state);
        if (!open) co_return open.error();
        counts.has_timed_out = !open->has_value();
        const auto exact = open->value_or(counts);
        counts.in_flight = exact.in_flight;
        counts.unknown = exact.unknown;
        counts.with_receipts = exact.with_receipts;
        counts.queued = exact.queued;
    }
    const bool is_exact = !counts.is_approximate && !counts.has_timed_out;
    if (counts.unknown > counts.with_receipts || !is_exact) {
        const auto found =
            co_await database.query_within(count_timeout, make_query(Sql::count_dead_letters, max_exact_count));
        if (!found && !is_timeout(found)) co_return found.error();
        if (found) state.dead_letters = static_cast<std::uint64_t>(PgRow(*found).integer());
        // A sample usually misses the few `unknown` records.
        if (!is_exact) counts.unknown = std::max(counts.unknown, counts.with_receipts + state.dead_letters);
        counts.dead_letters = std::min(counts.unknown, state.dead_letters);
    }
    if (counts.queued > 0) {
        const auto oldest = co_await database.query_within(count_timeout, make_query(Sql::find_oldest_queued));
        if (!oldest && !is_timeout(oldest)) co_return oldest.error();
        if (oldest) counts.oldest_queued_age = milliseconds(std::max<std::int64_t>(0, PgRow(*oldest).integer()));
    }
    if (database.partition_count() == 1) {
        const auto size = co_await database.query_within(count_timeout, make_query(Sql::measure_size));
        if (!size && !is_timeout(size)) co_return size.error();
        if (size) counts.used_bytes = PgRow(*size).integer();
        counts.used_bytes_lag = statistics_lag;
    }
    co_return std::optional(counts);
}

}  // namespace oncegate::store
