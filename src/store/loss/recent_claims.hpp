#pragma once
// The newest records that this process has created, so that store/loss/loss_check can look for them after a failover.

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <mutex>
#include <optional>

#include "base/clock.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// A claim that has created a record. The time points are on this process's clock.
struct RecentClaim {
    RecordId id{};
    OwnerToken owner{};
    std::int64_t created_ms = 0;  ///< Distinguishes the record from a later one for the same key.
    milliseconds ttl{0};
    base::SteadyClock::time_point sent_at{};       ///< Precedes the commit.
    base::SteadyClock::time_point confirmed_at{};  ///< Follows the commit.
};

/// Holds the newest claims whose records this process has not deleted, and selects some of them for a check. A
/// selected claim stays selected even if newer claims replace it. Thread-safe.
class RecentClaims {
 public:
    using TimePoint = base::SteadyClock::time_point;

    /// The default takes less than 1 MB of memory.
    explicit RecentClaims(std::size_t capacity = 10'000) : capacity_(capacity) {}

    void add(const RecentClaim& claim);
    /// Removes the claim of the record `id` that has this creation time or this owner. Returns whether it was selected.
    bool remove(const RecordId& id, std::int64_t created_ms, const OwnerToken& owner);
    /// Removes the claims of every record that has had this ID.
    void remove_all(const RecordId& id);

    /// Replaces the selection with the claims that were confirmed at or after `since`.
    void select(TimePoint since);
    /// Returns the selected claim that was confirmed last, or nullopt if none is left.
    std::optional<RecentClaim> newest_selected() const;
    /// Removes `claim` from the selection.
    void deselect(const RecentClaim& claim);
    /// Removes the claims that were confirmed before `time` from the selection.
    void deselect_before(TimePoint time);

 private:
    const std::size_t capacity_;
    mutable std::mutex mutex_;
    std::deque<RecentClaim> claims_;  ///< Oldest first, like `selected_`.
    std::deque<RecentClaim> selected_;
};

/// Wraps `store`, so that it adds each new record to `claims` and removes those that it deletes. It makes no additional
/// call. All io_contexts share `claims`, which must outlive their stores.
std::unique_ptr<Store> make_tracked_store(std::unique_ptr<Store> store, RecentClaims& claims);

}  // namespace oncegate::store
