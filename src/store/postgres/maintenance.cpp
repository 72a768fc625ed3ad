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

/// A step is to take about so long: claims that meet its rows wait for it, and longer steps gain nothing.
constexpr milliseconds step_at_least{20};
constexpr milliseconds step_at_most{100};
constexpr std::int64_t step_pages_max = 4096;

/// Between two tries to have a table alone.
constexpr std::int64_t lock_pause_first_ms = 1'000;
constexpr std::int64_t lock_pause_longest_ms = 300'000;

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

/// How many pages the next step reads when one of so many took so long.
std::int64_t next_step_pages(std::int64_t pages, steady_clock::duration took) {
    if (took < step_at_least) return std::min(pages * 2, step_pages_max);
    if (took > step_at_most) return std::max<std::int64_t>(pages / 2, 1);
    return pages;
}

/// None when the slot is empty by now.
void read_sample(const PgResult& rows, std::vector<PartitionSample>& samples) {
    for (int row = 0; row < PQntuples(rows.get()); ++row) {
        const auto number = [&](int column) { return read_pg_number(rows, row, column); };
        const auto count = [&](int column) { return static_cast<std::uint64_t>(number(column)); };
        PartitionSample sample;
        sample.number = number(sample_column::number);
        sample.slot = static_cast<PartitionId>(number(sample_column::slot));
        sample.age_ms = number(sample_column::age_ms);
        sample.pages = number(sample_column::pages);
        sample.life_ms = number(sample_column::life_ms);
        sample.sampled.in_flight = count(sample_column::in_flight);
        sample.sampled.unknown = count(sample_column::unknown);
        sample.sampled.completed = count(sample_column::completed);
        sample.sampled.not_replayable = count(sample_column::not_replayable);
        sample.sampled.tombstones = count(sample_column::tombstones);
        sample.dead = count(sample_column::dead);
        samples.push_back(sample);
    }
}

Reaped nothing(bool more = false) {
    Reaped reaped;
    reaped.more = more;
    return reaped;
}

bool returned_true(const PgReply& reply) { return PQntuples(reply.rows.get()) > 0 && read_pg_bool(reply.rows, 0, 0); }

}  // namespace

Maintenance::Maintenance() : name_(unique_name()) {}

Task<StoreResult<Reaped>> Maintenance::step(QueryRunner& database, std::shared_ptr<const PartitionSnapshot> view) {
    if (running_->exchange(true)) co_return nothing();
    const ClearOnExit guard(running_);
    auto reaped = co_await take_step(database, *view, state_);
    if (reaped) reaped->counts = state_.counts;
    co_return reaped;
}

Task<StoreResult<Reaped>> Maintenance::take_step(QueryRunner& database, const PartitionSnapshot& view, State& state) {
    auto query = query_of(view.statements->become_leader, {PgValue::text(name_)});
    const auto kept = co_await database.execute(std::move(query));
    if (!kept) co_return kept.error();
    if (PQntuples(kept->rows.get()) == 0) {
        state = State();  // another instance is at it, and has been for a while
        co_return nothing();
    }
    const auto now_ms = read_pg_ms(kept->rows, 0, 0);
    if (state.count) co_return co_await continue_count(database, view, state, now_ms);
    if (state.scan && now_ms >= state.lock_at_ms) co_return co_await continue_scan(database, view, state, now_ms);
    const auto pieces = co_await database.execute(query_of(view.statements->reap_chunks));
    if (!pieces) co_return pieces.error();
    if (read_pg_number(pieces->rows, 0, 0) >= static_cast<std::int64_t>(reap_chunks_max)) co_return nothing(true);
    if (now_ms < state.sample_at_ms) co_return nothing();
    co_return co_await sample(database, view, state, now_ms);
}

Task<StoreResult<Reaped>> Maintenance::sample(QueryRunner& database, const PartitionSnapshot& view, State& state,
                                              std::int64_t now_ms) {
    std::vector<PartitionSample> samples;
    for (const auto& [slot, statements] : view.statements->slots) {
        const auto reply = co_await database.execute(query_of(statements.sample));
        if (!reply) co_return reply.error();
        read_sample(reply->rows, samples);
    }
    if (state.open) state.counts = estimate_counts(samples, *state.open);
    // A walk that waits for its locks goes on when it has them; until then there is nothing to do but to count.
    const auto next = state.scan ? MaintenanceStep() : next_maintenance_step(samples, view.partitions.slots);
    if (const auto* scan = std::get_if<ScanPartition>(&next)) {
        // Another instance may have turned the generations since this view was taken; the walk begins with a fresh one.
        const auto fresh = co_await database.refresh_snapshot();
        if (!fresh) co_return fresh.error();
        state.scan = Scan{*scan};
        co_return nothing(true);
    }
    const bool turns = std::holds_alternative<RotatePartitions>(next);
    if (turns && now_ms >= state.lock_at_ms) {
        auto query = query_of(view.statements->rotate, {view.partitions.number});
        co_return co_await change_partitions(database, std::move(query), state, now_ms);
    }
    if (!turns) state.sample_at_ms = now_ms + sample_interval(samples).count();
    if (now_ms < state.count_at_ms) co_return nothing();
    std::sort(samples.begin(), samples.end(),
              [](const auto& left, const auto& right) { return left.number < right.number; });
    Count count;
    count.slots = std::move(samples);
    state.count = std::move(count);
    co_return nothing(true);
}

Task<StoreResult<Reaped>> Maintenance::continue_count(QueryRunner& database, const PartitionSnapshot& view,
                                                      State& state, std::int64_t now_ms) {
    auto& count = *state.count;
    const auto begun = steady_clock::now();
    while (count.next_slot < count.slots.size()) {
        if (steady_clock::now() - begun >= step_at_least) co_return nothing(true);
        const auto& of = count.slots[count.next_slot];
        const auto slot = view.statements->slots.find(of.slot);
        if (slot == view.statements->slots.end() || count.next_page >= of.pages) {
            ++count.next_slot;
            count.next_page = 0;
            continue;
        }
        const auto end = std::min(of.pages, count.next_page + count.step_pages);
        const auto asked = steady_clock::now();
        auto query = query_of(slot->second.count_open, {count.next_page, end});
        const auto reply = co_await database.execute(std::move(query));
        const auto took = steady_clock::now() - asked;
        count.spent += took;
        if (!reply) {
            // A page that cannot be read must not keep the generations from turning.
            if (count.step_pages == 1) end_count(state, now_ms);
            count.step_pages = 1;
            co_return reply.error();
        }
        const auto unknown = static_cast<std::uint64_t>(read_pg_number(reply->rows, 0, open_column::unknown));
        count.found.unknown += unknown;
        count.found.in_flight +=
            static_cast<std::uint64_t>(read_pg_number(reply->rows, 0, open_column::open)) - unknown;
        count.step_pages = next_step_pages(count.step_pages, took);
        count.next_page = end;
    }
    state.open = count.found;
    state.counts = estimate_counts(count.slots, count.found);
    end_count(state, now_ms);
    co_return nothing(true);  // something may have fallen due meanwhile
}

void Maintenance::end_count(State& state, std::int64_t now_ms) {
    state.count_at_ms = now_ms + count_pause(state.count->spent).count();
    state.count.reset();
}

Task<StoreResult<Reaped>> Maintenance::continue_scan(QueryRunner& database, const PartitionSnapshot& view, State& state,
                                                     std::int64_t now_ms) {
    auto& scan = *state.scan;
    const auto slot = view.statements->slots.find(scan.of.slot);
    const bool is_still_older = slot != view.statements->slots.end() && scan.of.slot != view.partitions.current;
    if (!is_still_older) {
        state.scan.reset();
        co_return nothing(true);
    }
    if (scan.next_page >= scan.of.pages) {
        auto query = query_of(view.statements->truncate, {scan.of.slot, scan.of.number});
        auto emptied = co_await change_partitions(database, std::move(query), state, now_ms);
        if (emptied && state.lock_pause_ms == 0) {
            state.scan.reset();
            state.sample_at_ms = 0;
        }
        co_return emptied;
    }
    const auto end = std::min(scan.of.pages, scan.next_page + scan.step_pages);
    const auto begun = steady_clock::now();
    auto query = query_of(slot->second.move_live_rows, {view.partitions.number, scan.next_page, end});
    const auto reply = co_await database.execute(std::move(query));
    if (!reply) {
        scan.step_pages = 1;
        co_return reply.error();
    }
    const auto took = steady_clock::now() - begun;
    if (!read_pg_bool(reply->rows, 0, move_column::done)) {
        const auto fresh = co_await database.refresh_snapshot();
        if (!fresh) co_return fresh.error();
        co_return nothing(true);
    }
    scan.step_pages = next_step_pages(scan.step_pages, took);
    scan.next_page = end;
    auto reaped = nothing(true);
    reaped.records = static_cast<std::size_t>(read_pg_number(reply->rows, 0, move_column::gone));
    co_return reaped;
}

/// Somebody may hold the tables for long (a backup). Whoever comes meanwhile waits behind us, so we wait but shortly,
/// and each time we do so in vain the pause before the next try is twice as long. A walk stays as it is: nothing comes
/// to life behind it.
Task<StoreResult<Reaped>> Maintenance::change_partitions(QueryRunner& database, PgQuery query, State& state,
                                                         std::int64_t now_ms) {
    const auto changed = co_await database.execute(std::move(query));
    if (!changed && changed.error().kind == StoreError::Kind::timeout) {
        state.lock_pause_ms = std::min(std::max(2 * state.lock_pause_ms, lock_pause_first_ms), lock_pause_longest_ms);
        state.lock_at_ms = now_ms + state.lock_pause_ms;
        co_return nothing();
    }
    if (!changed) co_return changed.error();
    state.lock_pause_ms = 0;
    const auto fresh = co_await database.refresh_snapshot();
    if (!fresh) co_return fresh.error();
    co_return nothing(returned_true(*changed));
}

}  // namespace oncegate::store
