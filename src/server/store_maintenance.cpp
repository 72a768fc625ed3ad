#include "server/store_maintenance.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/random_delay.hpp"
#include "core/credentials/binding.hpp"
#include "core/record/cause.hpp"
#include "store/citus/placement.hpp"

namespace oncegate::server {
namespace {

using namespace std::chrono_literals;
using Clock = base::SteadyClock;
using std::chrono::milliseconds;

/// The documented age of the gauges. They are kept longer during an outage, which other metrics report.
constexpr auto record_counts_max_age = 15s;
constexpr auto record_counts_outage_age = 2min;
/// How often an instance that is not the maintenance leader reads the published counts.
constexpr auto counts_poll_interval = 2s;
constexpr auto max_count_interval = store::MaintenanceSchedule::max_count_interval;
constexpr auto owner_search_limit = 250ms;
constexpr auto disk_warning_interval = 10min;
/// Above this free space, a disk is not nearly full, whatever its size. The OncegateStoreDiskLow alert has this value.
constexpr std::int64_t max_disk_warning_bytes = 1 << 30;
/// A failed expiry step may have burdened the database until it timed out, so it is not repeated soon. The delay also
/// keeps these errors below the rate that triggers the OncegateStoreDown alert.
constexpr auto reap_retry_delay = 15s;
/// The intended number of records in an expiry step. Steps grow up to Reap::limit if the database is slow.
constexpr std::int64_t records_per_expiry_step = 100;

/// An instance that has stored nothing for this long counts and expires records less often. The interval of expiry must
/// be less than half of the lease that elects one instance for it, and less than the margin with which
/// `migrate --from` detects running instances.
constexpr auto idle_after = 30s;
constexpr auto idle_expiry_interval = 4s;

/// The step of a service that has nothing to do while the store is unavailable.
Task<async::NextStep> skip_step() { co_return std::nullopt; }

/// Returns the delay before the next expiry step, given the result and `duration` of the last step and the `interval`
/// between its start and that of the step before. Steps are small and evenly spaced, so that they delay few requests.
async::Delay expiry_delay(const store::Reaped& reaped, async::Delay duration, async::Delay interval) {
    if (reaped.more) return duration / 4;
    // The interval at most doubles, so that a short gap in the traffic does not cause a large step.
    const auto records = std::max(static_cast<std::int64_t>(reaped.records), records_per_expiry_step / 2);
    const auto next = std::min<async::Delay>(interval, store_poll_interval) * records_per_expiry_step / records;
    return std::min<async::Delay>(std::max(next - duration, 3 * duration), store_poll_interval);
}

/// Returns how long expired records are retained, so that a retry shortly after the TTL is recognized and counted.
milliseconds reap_grace(const config::Config& config) {
    auto shortest_ttl = milliseconds::max();
    for (const auto& route : config.routes) {
        if (route.policy) shortest_ttl = std::min(shortest_ttl, route.policy->ttl);
    }
    return std::clamp<milliseconds>(shortest_ttl / 10, 10s, 1h);
}

}  // namespace

StoreMaintenance::StoreMaintenance(const config::Config& config, const store::Database& database,
                                   proxy::ProcessContext& process, idempotency::StorageBudget& storage)
    : database_(database),
      is_sqlite_(config.store.url.starts_with("sqlite:")),
      metrics_(process.metrics),
      log_(process.log),
      budget_(process.budget),
      storage_(storage),
      record_log_(process) {
    apply_config(config);
}

void StoreMaintenance::apply_config(const config::Config& config) {
    reap_grace_ = reap_grace(config);
    max_size_ = config.store.max_size;
    record_log_.apply_config(config.log);
}

void StoreMaintenance::start(async::Services& services, store::Store& requests, store::Store& maintenance) {
    is_leader_ = !database_.has_concurrent_writers();
    schedule_.stagger = base::random_delay(store::MaintenanceSchedule::max_stagger);
    services.every("counting", store_poll_interval, [&] { return update_counts(requests, maintenance); });
    services.every("storage budget", store_poll_interval, [this] { update_storage(); });
    if (max_size_ == 0 && !is_sqlite_)
        log_.info("store: clients can fill the database's disk, because store.max_size is not set");
    services.every("expiry", store_poll_interval,
                   [&] { return is_leader_ && requests.reachable() ? expire_records(maintenance) : skip_step(); });
}

Task<void> StoreMaintenance::after_probe(bool is_available, store::Store& requests, store::Store& maintenance) {
    // The first count precedes the first success, so that an instance exports the counts as soon as it is ready. So
    // does the first expiry step, from whose lease `oncegate migrate --from` learns that the store is in use.
    if (is_available && !std::exchange(has_started_, true)) {
        if (!is_leader_) co_await read_counts(requests);
        // The published size can lack the last writes of the process that this one replaces.
        const bool is_recent = max_size_ == 0 && Clock::now() - schedule_.counted_at < counts_poll_interval;
        if (!is_recent || schedule_.lease_ends < Clock::now()) co_await maintain_once(maintenance);
    }
    const auto age = Clock::now() - schedule_.counted_at;
    if (age > (is_available && has_count_failed_ ? record_counts_max_age : record_counts_outage_age))
        metrics_.set_records(std::nullopt);
    // The time includes the pause until the next probe, so that the stagger is not over when the store is available.
    if (!is_available) schedule_.unavailable_at = Clock::now() + 2 * store_poll_interval;
    is_available_ = is_available;
    record_log_.write_some();
}

Task<void> StoreMaintenance::find_previous_owners(store::Store& store) {
    if (is_sqlite_) previous_owners_ = co_await report_lost_owners(store, core::State::in_flight);
}

/// Returns the owners of the newest records in `state` whose attempts wrote no result, and logs the new ones.
Task<std::set<core::OwnerToken>> StoreMaintenance::report_lost_owners(store::Store& store, core::State state) {
    store::ListRecords query;
    query.states.push_back(state);
    std::set<core::OwnerToken> owners;
    std::size_t added = 0;
    const auto deadline = Clock::now() + owner_search_limit;
    do {
        auto page = co_await store.execute(query);
        if (!page) break;
        for (const auto& record : page->records) {
            if (state == core::State::unknown && record.cause.kind != core::Cause::Kind::lease_expired) continue;
            if (state == core::State::unknown && core::is_resolved_by_retry(record)) continue;
            if (!owners.insert(record.owner).second || has_no_owner(record) || expired_owners_.contains(record.owner))
                continue;
            ++added;
            record_log_.add_ownerless(record);
        }
        query.cursor = std::move(page->next);
    } while (!query.cursor.empty() && Clock::now() < deadline);
    if (added > 0) {
        log_.warning(fmt::format(
            "store: found {} record{} without an owner; {}", added, added == 1 ? "" : "s",
            state == core::State::unknown
                ? "an instance crashed or lost the store; see `oncegate keys list --state unknown`"
                : "the previous process ended during a request; retries must wait until the lease expires"));
    }
    co_return owners;
}

/// Returns true if the instance should spare a database server that many instances may share.
bool StoreMaintenance::is_idle() {
    const auto mark = storage_.mark(Clock::now());
    if (mark.written != last_write_.written) last_write_ = mark;
    return database_.has_concurrent_writers() && mark.time - last_write_.time >= idle_after;
}

/// Counts the records if this instance is the leader. Otherwise, it exports the counts that another instance has
/// published, and does the leader's work if that is overdue.
Task<async::NextStep> StoreMaintenance::update_counts(store::Store& requests, store::Store& maintenance) {
    if (!is_available_) co_return std::nullopt;
    // A leader that cannot open its connection does not learn that another instance has replaced it.
    if (!is_leader_ || has_count_failed_) co_await read_counts(requests);
    if (is_leader_) co_return co_await count_records(maintenance);
    if (schedule_.due_at() <= Clock::now()) co_await maintain_once(maintenance);
    if (is_leader_) co_return std::nullopt;
    maintenance.disconnect();  // It is still open if this instance has just lost the lease.
    co_return std::min<async::Delay>(counts_poll_interval, schedule_.due_at() - Clock::now());
}

Task<void> StoreMaintenance::read_counts(store::Store& requests) {
    const auto mark = storage_.mark(Clock::now());
    const store::ReadCounts read;
    const auto published = co_await requests.execute(read);
    const auto now = Clock::now();
    // An overloaded server must not get more work. If one Citus node is unreachable, records still expire on the
    // others.
    const bool is_overloaded = !published && published.error().kind != store::StoreError::Kind::unreachable;
    if (is_overloaded || !requests.reachable()) schedule_.unavailable_at = now + counts_poll_interval;
    if (!published) co_return;
    if (!published->error.empty())
        log_.warn_throttled("record counts", "each instance counts for itself: " + published->error);
    schedule_.lease_ends = published->lease ? std::optional(now + *published->lease) : std::nullopt;
    const auto counted_at = mark.time - published->age;
    if (!published->counts || counted_at <= schedule_.counted_at || published->age > record_counts_max_age) co_return;
    schedule_.counted_at = counted_at;
    apply_counts(published->counts, mark);
}

/// Runs one expiry step and one count, and keeps the connection only if that step made this instance the leader.
Task<void> StoreMaintenance::maintain_once(store::Store& maintenance) {
    schedule_.tried_at = Clock::now();
    schedule_.stagger = base::random_delay(store::MaintenanceSchedule::max_stagger);
    co_await expire_records(maintenance);
    co_await count_records(maintenance);
    if (!is_leader_) maintenance.disconnect();
}

/// Exports `counts`, and applies their size to the storage budget. `mark` precedes the call that returned them.
void StoreMaintenance::apply_counts(const std::optional<store::RecordCounts>& counts,
                                    const idempotency::StorageBudget::Mark& mark) {
    metrics_.set_records(counts);
    if (!counts) return;
    const auto used = static_cast<std::uint64_t>(counts->used_bytes);
    if (used > 0) storage_.set_measured(mark, used, counts->used_bytes_lag);
    if (counts->disk_bytes > 0) disk_capacity_ = used + static_cast<std::uint64_t>(counts->free_bytes);
    update_storage();
    report_disk_space(*counts);
}

/// Updates the exported record counts. Returns a delay with which counting takes about 1% of the time. Its
/// upper limit bounds the number of new records that a count under an old snapshot has to read.
Task<async::NextStep> StoreMaintenance::count_records(store::Store& store) {
    const auto started = Clock::now();
    const auto mark = storage_.mark(started);
    const store::CountRecords count;
    const auto counts = co_await store.execute(count);
    const auto unknown = counts && *counts ? (*counts)->blocked() + (*counts)->dead_letters : unknown_count_;
    if (std::exchange(unknown_count_, unknown) != unknown)
        expired_owners_ = co_await report_lost_owners(store, core::State::unknown);
    const auto finished = Clock::now();
    if (counts) {
        schedule_.counted_at = started;
        apply_counts(*counts, mark);
    } else if (!has_count_failed_) {
        log_.warning(fmt::format("store: cannot count records: {}", counts.error().detail));
    }
    has_count_failed_ = !counts;
    // An operator who resolves outcomes expects the counts to follow.
    if (is_idle() && counts && *counts && unknown == 0) co_return max_count_interval;
    co_return std::clamp<Clock::duration>(100 * (finished - started), 1s, max_count_interval);
}

/// Applies the current capacity to the storage budget, and warns while more than 80% of it is used.
void StoreMaintenance::update_storage() {
    constexpr auto resource = async::Resource::storage;
    const auto now = Clock::now();
    const std::uint64_t max_size = max_size_;
    const auto capacity = max_size > 0 ? std::min(max_size, disk_capacity_) : disk_capacity_;
    storage_.set_capacity(capacity);
    storage_.expire(now);
    const auto total = storage_.total();
    budget_.set_limit(resource, capacity == UINT64_MAX ? capacity : idempotency::storage_limit(capacity));
    reported_storage_.raise_to(resource, total);
    reported_storage_.release(resource, reported_storage_.held(resource) - total);

    if (total <= capacity / 5 * 4 || (size_warned_at_ && now - *size_warned_at_ < disk_warning_interval)) return;
    size_warned_at_ = now;
    log_.warning(fmt::format(
        "store: {:.1f} of {:.1f} MiB are used; above 90%, the clients that have stored most cannot use new keys; {}, "
        "because a shorter ttl applies only to new keys",
        static_cast<double>(total) / (1 << 20), static_cast<double>(capacity) / (1 << 20),
        capacity == max_size ? "raise store.max_size" : "free disk space"));
}

/// Warns when the disk of an SQLite store becomes nearly full or full, and repeats the warning while it is.
void StoreMaintenance::report_disk_space(const store::RecordCounts& counts) {
    if (counts.free_bytes >= std::min<std::int64_t>(counts.disk_bytes / 10, max_disk_warning_bytes)) return;
    const bool is_full = counts.free_bytes == 0;
    auto& warned_at = disk_warned_at_[is_full ? 1 : 0];
    if (warned_at && Clock::now() - *warned_at < disk_warning_interval) return;
    warned_at = Clock::now();
    if (is_full)
        return log_.error("store: the disk is full; new keys are refused until records expire or space is freed");
    log_.warning(fmt::format("store: the disk is nearly full; {:.1f} MiB remain for new keys",
                             static_cast<double>(counts.free_bytes) / (1 << 20)));
}

Task<async::NextStep> StoreMaintenance::expire_records(store::Store& store) {
    store::Reap reap;
    // Expired records must not take the space of new keys.
    if (storage_.total() <= storage_.capacity() / 5 * 4) reap.grace = reap_grace_;
    // A step searches all partitions, so its size applies to each of them.
    const auto placement = database_.placement();
    const auto partitions = placement ? placement->schemas.size() : 1;
    reap.limit *= partitions;
    const auto started = Clock::now();
    const auto interval = started - std::exchange(expired_at_, started);
    const auto reaped = co_await store.execute(reap);
    if (!reaped) {
        log_.warning(fmt::format("store: cannot delete expired records: {}", reaped.error().detail));
        co_return reap_retry_delay;
    }
    metrics_.reaped += reaped->records;
    for (const auto& expired : reaped->dead_letters) record_log_.write_expiry(expired);
    // While the leader's row is locked, any instance expires records, and continues for as long as it finds some.
    is_leader_ = reaped->is_leader || reaped->more;
    if (is_idle() && reaped->records == 0 && !reaped->more) co_return idle_expiry_interval;
    const store::Reaped average{reaped->records / partitions, reaped->more};
    co_return expiry_delay(average, Clock::now() - started, interval);
}

}  // namespace oncegate::server
