#pragma once
// Decides when an instance that is not the maintenance leader opens a temporary connection to count the records and to
// try to become the leader. This module does no I/O and reads no clock.

#include <algorithm>
#include <chrono>
#include <optional>

#include "base/clock.hpp"

namespace oncegate::store {

struct MaintenanceSchedule {
    using TimePoint = base::SteadyClock::time_point;

    /// The longest pause between two counts of the leader.
    static constexpr std::chrono::seconds max_count_interval{8};
    /// Together with `max_stagger`, this keeps the gauges within their documented age of 15 seconds.
    static constexpr std::chrono::seconds stale_after{10};
    /// This must be less than the margin with which `migrate --from` detects running instances.
    static constexpr std::chrono::seconds max_stagger{4};

    TimePoint counted_at{};                 ///< When the latest count of any instance began.
    std::optional<TimePoint> lease_ends{};  ///< The end of the leader's lease, if it is known.
    TimePoint tried_at{};                   ///< When this instance last did the leader's work.
    TimePoint unavailable_at{};             ///< When the store was last unavailable.
    std::chrono::milliseconds stagger{};    ///< A random delay of up to `max_stagger`.

    /// Returns when this instance must do the leader's work, unless another instance does it first. After an outage,
    /// the work is overdue for all instances, so the stagger starts again.
    TimePoint due_at() const {
        auto due = std::max(counted_at, tried_at) + stale_after;
        if (lease_ends > tried_at) due = std::min(due, *lease_ends);
        return std::max(due, unavailable_at) + stagger;
    }
};

}  // namespace oncegate::store
