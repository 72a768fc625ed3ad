// Why a withdrawn record is not given out later than max_age after its withdrawal was committed.
//
// Let W be a withdrawal, committed at w, and E an entry whose record the store read before w; E's question was put at
// a, so a < w. Let E be given out at t. find() requires an answer of the store to a question put at p with t < p +
// max_age.
//  - p <= w: then t < w + max_age, which is the bound.
//  - p > w: the store answered that question after w and so listed W's note. It could only fail to when the note was
//    older than its window by then; but E is dead kept_max after a, heard() empties the cache when the store's clock
//    went on by more than the rest of the window between two readings, and so only a note that became visible later
//    than kept_max after its own time would be missed. (Then E still dies kept_max after a.) heard() drops E before it
//    moves answers_until_; find() reads answers_until_ before it looks for E, under the lock that heard() took. So who
//    relies on that answer does not find E, unless E was put in afterwards. keep() refuses that: the note's barrier
//    says that questions put before the answer came count for nothing, and a < w < answered. The barrier is remembered
//    until E would be dead in any case.
// The order in find() matters: an entry found first and an answers_until_ read later would join an old record to the
// newer knowledge that has just dropped it.

#include "store/cache/response_cache.hpp"

#include <algorithm>
#include <utility>

namespace oncegate::store {
namespace {

/// Fewer and larger shards for a small cache: a quarter of a shard is what a record may take.
constexpr std::size_t shards_max = 16;
constexpr std::size_t shard_bytes_min = 4U << 20;

/// What an allocation costs beside what was asked for: the allocator's head and rounding.
constexpr std::size_t allocation_bytes = 16;
/// Before an object that make_shared made.
constexpr std::size_t control_bytes = 16;

std::size_t shards_for(std::size_t bytes) { return std::clamp<std::size_t>(bytes / shard_bytes_min, 1, shards_max); }

std::size_t text_bytes(const std::string& text) {
    constexpr std::size_t within_the_object = 15;
    return text.capacity() <= within_the_object ? 0 : text.capacity() + 1 + allocation_bytes;
}

std::size_t cached_size(const core::StoredResponse& response) {
    return sizeof response + control_bytes + allocation_bytes + text_bytes(response.reason) +
           response.fields.memory_bytes() + 2 * allocation_bytes + text_bytes(response.body);
}

bool is_finished(const Record& record) {
    if (record.state == core::State::not_replayable) return true;
    return record.state == core::State::completed && record.response != nullptr;
}

}  // namespace

std::size_t cached_bytes_of(const Record& record) {
    constexpr std::size_t pointer = sizeof(void*);
    constexpr std::size_t in_the_list = sizeof(ResponseCache::Entry) + 2 * pointer + allocation_bytes;
    constexpr std::size_t in_the_map =
        sizeof(RecordId) + sizeof(ResponseCache::Entries::iterator) + pointer + allocation_bytes + 2 * pointer;
    const auto& fingerprint = record.fingerprint;
    return in_the_list + in_the_map + sizeof record + control_bytes + allocation_bytes + text_bytes(record.route) +
           text_bytes(record.reason) + text_bytes(fingerprint.spec) +
           fingerprint.parts.capacity() * sizeof(std::uint64_t) + allocation_bytes +
           (record.response ? cached_size(*record.response) : 0);
}

ResponseCache::ResponseCache(const Bounds& bounds)
    : max_age_(bounds.max_age), shards_(shards_for(bounds.bytes)), shard_bytes_(bounds.bytes / shards_.size()) {}

std::shared_ptr<const Record> ResponseCache::find(const RecordId& id, Instant now) {
    const auto until = answers_until_.load(std::memory_order_acquire);
    const bool informed = now.time_since_epoch().count() < until;
    Entries gone;  // freed after the lock
    auto& shard = shard_of(id);
    const std::lock_guard lock(shard.mutex);
    const auto found = shard.by_id.find(id);
    if (found == shard.by_id.end()) {
        ++shard.counts.misses;
        return nullptr;
    }
    const auto entry = found->second;
    if (!informed || now >= entry->until) {
        ++shard.counts.stale;
        if (now >= entry->until) take_out(shard, entry, gone);
        return nullptr;
    }
    ++shard.counts.hits;
    if (entry != shard.entries.begin()) shard.entries.splice(shard.entries.begin(), shard.entries, entry);
    return entry->record;
}

void ResponseCache::keep(std::shared_ptr<const Record> record, Instant asked, Instant now) {
    if (!is_finished(*record) || record->now_ms == 0 || record->expires_ms <= record->now_ms) return;
    const auto until = asked + std::min(kept_max, milliseconds(record->expires_ms - record->now_ms));
    const auto bytes = cached_bytes_of(*record);
    if (until <= now || bytes > shard_bytes_ / 4) return;
    const auto id = record->id;
    Entries in;
    in.push_back(Entry{std::move(record), asked, until, bytes});
    Entries gone;
    auto& shard = shard_of(id);
    const std::lock_guard lock(shard.mutex);
    if (asked < shard.not_before) return;
    const auto barrier = shard.barriers.find(id);
    if (barrier != shard.barriers.end() && asked < barrier->second.known) return;
    const auto [place, is_new] = shard.by_id.try_emplace(id, in.begin());
    if (!is_new) {
        if (asked <= place->second->asked) return;  // a later reading is there
        shard.counts.bytes -= place->second->bytes;
        --shard.counts.records;
        gone.splice(gone.begin(), shard.entries, place->second);
        place->second = in.begin();
    }
    shard.entries.splice(shard.entries.begin(), in);
    shard.counts.bytes += bytes;
    ++shard.counts.records;
    while (shard.counts.bytes > shard_bytes_) {
        ++shard.counts.evictions;
        take_out(shard, std::prev(shard.entries.end()), gone);
    }
}

void ResponseCache::apply_invalidations(const Invalidations& seen, Instant asked, Instant answered) {
    const bool migrated = seen.schema_version != std::exchange(schema_version_, seen.schema_version);
    // Also when this machine did not notice the time that passed (it was suspended), or the store's clock was set.
    const auto last_ms = std::exchange(heard_ms_, seen.now_ms);
    const bool long_ago = seen.now_ms - last_ms > (invalidation_window - kept_max).count();
    if (migrated || long_ago || seen.too_many) drop_all(answered);
    for (const auto& withdrawal : seen.listed) note(withdrawal, answered);
    forget_barriers(answered);
    answers_until_.store((asked + max_age_).time_since_epoch().count(), std::memory_order_release);
}

void ResponseCache::invalidate(const RecordId& id, Instant known) {
    Entries gone;
    auto& shard = shard_of(id);
    const std::lock_guard lock(shard.mutex);
    auto& barrier = shard.barriers[id];
    barrier.known = known;
    barrier.listed = known;
    drop(shard, id, gone);
}

ResponseCache::Counts ResponseCache::counts() const {
    Counts all;
    for (const auto& shard : shards_) {
        const std::lock_guard lock(shard.mutex);
        all.bytes += shard.counts.bytes;
        all.records += shard.counts.records;
        all.hits += shard.counts.hits;
        all.misses += shard.counts.misses;
        all.stale += shard.counts.stale;
        all.evictions += shard.counts.evictions;
    }
    return all;
}

/// Under the shard's lock.
void ResponseCache::take_out(Shard& shard, Entries::iterator entry, Entries& out) {
    shard.counts.bytes -= entry->bytes;
    --shard.counts.records;
    shard.by_id.erase(entry->record->id);
    out.splice(out.begin(), shard.entries, entry);
}

/// Under the shard's lock.
void ResponseCache::drop(Shard& shard, const RecordId& id, Entries& out) {
    const auto found = shard.by_id.find(id);
    if (found != shard.by_id.end()) take_out(shard, found->second, out);
}

/// A note that was heard of before has done its work: what was read since is newer than the withdrawal.
void ResponseCache::note(const Invalidation& withdrawal, Instant answered) {
    Entries gone;
    auto& shard = shard_of(withdrawal.id);
    const std::lock_guard lock(shard.mutex);
    auto& barrier = shard.barriers[withdrawal.id];
    barrier.listed = answered;
    if (barrier.at_ms == withdrawal.at_ms) return;
    barrier.at_ms = withdrawal.at_ms;
    barrier.known = answered;
    drop(shard, withdrawal.id, gone);
}

void ResponseCache::drop_all(Instant answered) {
    for (auto& shard : shards_) {
        Entries gone;
        const std::lock_guard lock(shard.mutex);
        gone.swap(shard.entries);
        shard.by_id.clear();
        shard.barriers.clear();
        shard.not_before = answered;
        shard.counts.bytes = 0;
        shard.counts.records = 0;
    }
}

/// A barrier is of use for as long as something asked for before it could still be alive, or its note is listed.
void ResponseCache::forget_barriers(Instant answered) {
    for (auto& shard : shards_) {
        const std::lock_guard lock(shard.mutex);
        std::erase_if(shard.barriers, [&](const auto& each) { return each.second.listed + kept_max < answered; });
    }
}

}  // namespace oncegate::store
