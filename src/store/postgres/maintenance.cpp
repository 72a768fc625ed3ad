#include "store/postgres/maintenance.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <random>
#include <utility>

#include "store/backend.hpp"
#include "store/postgres/sql/parameters.hpp"
#include "store/postgres/sql/rows.hpp"

namespace oncegate::store {
namespace {

using std::chrono::steady_clock;

/// The target duration of one maintenance step. The number of table pages per step is adjusted to stay in this range.
/// Longer steps would delay claims for the affected rows without being more efficient.
constexpr milliseconds step_time_min{20};
constexpr milliseconds step_time_max{100};
constexpr std::int64_t step_pages_max = 4096;

/// The range of delays between attempts to get an exclusive table lock.
constexpr std::int64_t lock_backoff_min_ms = 1'000;
constexpr std::int64_t lock_backoff_max_ms = 300'000;

/// Clears a flag when a step ends or throws. It shares the flag, because an event loop that shuts down can destroy a
/// suspended step after the Maintenance object.
class ClearOnExit {
 public:
    explicit ClearOnExit(std::shared_ptr<std::atomic<bool>> flag) : flag_(std::move(flag)) {}
    ~ClearOnExit() { *flag_ = false; }
    ClearOnExit(const ClearOnExit&) = delete;
    ClearOnExit& operator=(const ClearOnExit&) = delete;

 private:
    std::shared_ptr<std::atomic<bool>> flag_;
};

std::string unique_name() {
    std::array<char, 256> host{};
    ::gethostname(host.data(), host.size() - 1);
    return fmt::format("{}:{}:{}", host.data(), ::getpid(), std::random_device()());
}

/// Returns the page count for the next step, given that the last step read `pages` in `elapsed`.
std::int64_t next_step_pages(std::int64_t pages, steady_clock::duration elapsed) {
    if (elapsed < step_time_min) return std::min(pages * 2, step_pages_max);
    if (elapsed > step_time_max) return std::max<std::int64_t>(pages / 2, 1);
    return pages;
}

/// Appends the sample in `rows` to `samples`. There is no row if the partition has been truncated.
void read_sample(const PgResult& rows, std::vector<PartitionSample>& samples) {
    for (int row = 0; row < PQntuples(rows.get()); ++row) {
        const auto number = [&](int column) { return read_pg_number(rows, row, column); };
        const auto count = [&](int column) { return static_cast<std::uint64_t>(number(column)); };
        PartitionSample sample;
        sample.number = number(sample_column::number);
        sample.partition = static_cast<PartitionId>(number(sample_column::partition));
        sample.age_ms = number(sample_column::age_ms);
        sample.pages = number(sample_column::pages);
        sample.ttl_ms = number(sample_column::ttl_ms);
        sample.sampled.in_flight = count(sample_column::in_flight);
        sample.sampled.unknown = count(sample_column::unknown);
        sample.sampled.completed = count(sample_column::completed);
        sample.sampled.not_replayable = count(sample_column::not_replayable);
        sample.sampled.tombstones = count(sample_column::tombstones);
        sample.dead = count(sample_column::dead);
        samples.push_back(sample);
    }
}

Reaped empty_step(bool more = false) {
    Reaped reaped;
    reaped.more = more;
    return reaped;
}

bool returned_true(const PgReply& reply) { return PQntuples(reply.rows.get()) > 0 && read_pg_bool(reply.rows, 0, 0); }

}  // namespace

Maintenance::Maintenance() : name_(unique_name()) {}

Task<StoreResult<Reaped>> Maintenance::step(QueryRunner& database, std::shared_ptr<const PartitionSnapshot> snapshot) {
    if (running_->exchange(true)) co_return empty_step();
    const ClearOnExit guard(running_);
    auto reaped = co_await run_step(database, *snapshot, state_);
    if (reaped) reaped->counts = state_.counts;
    co_return reaped;
}

Task<StoreResult<Reaped>> Maintenance::run_step(QueryRunner& database, const PartitionSnapshot& snapshot,
                                                State& state) {
    auto query = make_query(snapshot.statements->become_leader, {PgValue::text(name_)});
    const auto leadership = co_await database.execute(std::move(query));
    if (!leadership) co_return leadership.error();
    if (PQntuples(leadership->rows.get()) == 0) {
        state = State();  // Another instance is the leader, so any local progress is out of date.
        co_return empty_step();
    }
    const auto now_ms = read_pg_ms(leadership->rows, 0, 0);
    if (state.count) co_return co_await continue_count(database, snapshot, state, now_ms);
    if (state.scan && now_ms >= state.lock_at_ms) co_return co_await continue_scan(database, snapshot, state, now_ms);
    const auto chunks = co_await database.execute(make_query(snapshot.statements->reap_chunks));
    if (!chunks) co_return chunks.error();
    if (read_pg_number(chunks->rows, 0, 0) >= static_cast<std::int64_t>(reap_chunks_max)) co_return empty_step(true);
    if (now_ms < state.sample_at_ms) co_return empty_step();
    co_return co_await sample(database, snapshot, state, now_ms);
}

Task<StoreResult<Reaped>> Maintenance::sample(QueryRunner& database, const PartitionSnapshot& snapshot, State& state,
                                              std::int64_t now_ms) {
    std::vector<PartitionSample> samples;
    for (const auto& [partition, statements] : snapshot.statements->by_partition) {
        const auto reply = co_await database.execute(make_query(statements.sample));
        if (!reply) co_return reply.error();
        read_sample(reply->rows, samples);
    }
    if (state.open) state.counts = estimate_counts(samples, *state.open);
    // If `state.scan` is still set, a partition is waiting for its TRUNCATE to be retried. Start no other scan or
    // rotation until then. Records can still be counted.
    const auto next = state.scan ? MaintenanceStep() : next_maintenance_step(samples, snapshot.partitions.count);
    if (const auto* scan = std::get_if<ScanPartition>(&next)) {
        // Refresh the snapshot before scanning, because another instance may have rotated the partitions.
        const auto fresh = co_await database.refresh_snapshot();
        if (!fresh) co_return fresh.error();
        state.scan = Scan{*scan};
        co_return empty_step(true);
    }
    const bool should_rotate = std::holds_alternative<RotatePartitions>(next);
    if (should_rotate && now_ms >= state.lock_at_ms) {
        auto query = make_query(snapshot.statements->rotate, {snapshot.partitions.number});
        co_return co_await change_partitions(database, std::move(query), state, now_ms);
    }
    if (!should_rotate) state.sample_at_ms = now_ms + sample_interval(samples).count();
    if (now_ms < state.count_at_ms) co_return empty_step();
    std::sort(samples.begin(), samples.end(),
              [](const auto& left, const auto& right) { return left.number < right.number; });
    Count count;
    count.samples = std::move(samples);
    state.count = std::move(count);
    co_return empty_step(true);
}

Task<StoreResult<Reaped>> Maintenance::continue_count(QueryRunner& database, const PartitionSnapshot& snapshot,
                                                      State& state, std::int64_t now_ms) {
    auto& count = *state.count;
    const auto start = steady_clock::now();
    while (count.next_sample < count.samples.size()) {
        if (steady_clock::now() - start >= step_time_min) co_return empty_step(true);
        const auto& target = count.samples[count.next_sample];
        const auto partition = snapshot.statements->by_partition.find(target.partition);
        if (partition == snapshot.statements->by_partition.end() || count.next_page >= target.pages) {
            ++count.next_sample;
            count.next_page = 0;
            continue;
        }
        const auto end = std::min(target.pages, count.next_page + count.step_pages);
        const auto query_start = steady_clock::now();
        auto query = make_query(partition->second.count_open, {count.next_page, end});
        const auto reply = co_await database.execute(std::move(query));
        const auto elapsed = steady_clock::now() - query_start;
        count.query_time += elapsed;
        if (!reply) {
            // Retry with a single table page. If that also fails, abandon the count, because an unfinished count blocks
            // all other maintenance, including partition rotation.
            if (std::exchange(count.step_pages, 1) == 1) end_count(state, now_ms);
            co_return reply.error();
        }
        const auto unknown = static_cast<std::uint64_t>(read_pg_number(reply->rows, 0, open_column::unknown));
        count.found.unknown += unknown;
        count.found.in_flight +=
            static_cast<std::uint64_t>(read_pg_number(reply->rows, 0, open_column::open)) - unknown;
        count.step_pages = next_step_pages(count.step_pages, elapsed);
        count.next_page = end;
    }
    state.open = count.found;
    state.counts = estimate_counts(count.samples, count.found);
    end_count(state, now_ms);
    co_return empty_step(true);  // Other maintenance may have become due during the count.
}

void Maintenance::end_count(State& state, std::int64_t now_ms) {
    state.count_at_ms = now_ms + count_pause(state.count->query_time).count();
    state.count.reset();
}

Task<StoreResult<Reaped>> Maintenance::continue_scan(QueryRunner& database, const PartitionSnapshot& snapshot,
                                                     State& state, std::int64_t now_ms) {
    auto& scan = *state.scan;
    const auto partition = snapshot.statements->by_partition.find(scan.target.partition);
    const bool is_still_older =
        partition != snapshot.statements->by_partition.end() && scan.target.partition != snapshot.partitions.current;
    if (!is_still_older) {
        state.scan.reset();
        co_return empty_step(true);
    }
    if (scan.next_page >= scan.target.pages) {
        auto query = make_query(snapshot.statements->truncate, {scan.target.partition, scan.target.number});
        auto result = co_await change_partitions(database, std::move(query), state, now_ms);
        if (result && state.lock_backoff_ms == 0) {
            state.scan.reset();
            state.sample_at_ms = 0;
        }
        co_return result;
    }
    const auto end = std::min(scan.target.pages, scan.next_page + scan.step_pages);
    const auto start = steady_clock::now();
    auto query = make_query(partition->second.move_live_rows, {snapshot.partitions.number, scan.next_page, end});
    const auto reply = co_await database.execute(std::move(query));
    if (!reply) {
        scan.step_pages = 1;
        co_return reply.error();
    }
    const auto elapsed = steady_clock::now() - start;
    if (!read_pg_bool(reply->rows, 0, move_column::done)) {
        const auto fresh = co_await database.refresh_snapshot();
        if (!fresh) co_return fresh.error();
        co_return empty_step(true);
    }
    scan.step_pages = next_step_pages(scan.step_pages, elapsed);
    scan.next_page = end;
    auto reaped = empty_step(true);
    reaped.records = static_cast<std::size_t>(read_pg_number(reply->rows, 0, move_column::expired));
    co_return reaped;
}

/// Runs a statement that rotates the partitions or truncates one. It needs an exclusive table lock, which another
/// session, such as a backup, can block for a long time. Claims queue behind the waiting statement, so it uses a short
/// lock timeout and is retried with exponential backoff.
///
/// A retried truncation needs no new scan for live records, because only the current partition gains live records.
Task<StoreResult<Reaped>> Maintenance::change_partitions(QueryRunner& database, PgQuery query, State& state,
                                                         std::int64_t now_ms) {
    const auto changed = co_await database.execute(std::move(query));
    if (!changed && changed.error().kind == StoreError::Kind::timeout) {
        state.lock_backoff_ms = std::min(std::max(2 * state.lock_backoff_ms, lock_backoff_min_ms), lock_backoff_max_ms);
        state.lock_at_ms = now_ms + state.lock_backoff_ms;
        co_return empty_step();
    }
    if (!changed) co_return changed.error();
    state.lock_backoff_ms = 0;
    const auto fresh = co_await database.refresh_snapshot();
    if (!fresh) co_return fresh.error();
    co_return empty_step(returned_true(*changed));
}

}  // namespace oncegate::store
