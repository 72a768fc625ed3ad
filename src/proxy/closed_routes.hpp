#pragma once
// The keyed requests that are refused because a route change could let them execute twice.

#include <algorithm>
#include <atomic>
#include <mutex>
#include <optional>
#include <vector>

#include "core/policy/problem.hpp"
#include "routing/identity_change.hpp"

namespace oncegate::proxy {

/// The result of server/route_check for one configuration. A new object refuses nothing. Thread-safe.
class ClosedRoutes {
 public:
    using Conflicts = std::vector<routing::RouteConflict>;

    /// Refuses the requests that `conflicts` affect. If it is nullopt, the routes are unchecked, and all are closed.
    void set(std::optional<Conflicts> conflicts) {
        const std::lock_guard lock(mutex_);
        conflicts_ = std::move(conflicts);
        is_open_ = conflicts_ && conflicts_->empty();
    }

    /// Returns the error for a request with a key on the route at `index`, or nullopt if the request may proceed.
    std::optional<core::ProblemKind> refusal(std::size_t index, const http::RequestHead& head) const {
        if (is_open_) return std::nullopt;
        const std::lock_guard lock(mutex_);
        if (!conflicts_) return core::ProblemKind::store_unavailable;
        if (std::ranges::any_of(*conflicts_, [&](const auto& each) { return each.affects(index, head); }))
            return core::ProblemKind::route_changed;
        return std::nullopt;
    }

    /// Returns true if a request without a key must be refused, because it may be the retry of a request whose key came
    /// from a source that the route at `index` no longer reads.
    bool refuses_keyless(std::size_t index, const http::RequestHead& head) const {
        if (is_open_) return false;
        const std::lock_guard lock(mutex_);
        const auto refuses = [&](const auto& each) {
            return each.may_have_previous_key(head) && each.affects(index, head);
        };
        return conflicts_ && std::ranges::any_of(*conflicts_, refuses);
    }

    /// Returns true once the routes have been compared with those in the store.
    bool is_checked() const {
        const std::lock_guard lock(mutex_);
        return conflicts_.has_value();
    }

    /// Returns true if a change of the stored route `id` is refused, or if the routes are unchecked.
    bool has_conflict(std::string_view id) const {
        if (is_open_) return false;
        const std::lock_guard lock(mutex_);
        return !conflicts_ || std::ranges::any_of(*conflicts_, [&](const auto& each) { return each.stored.id == id; });
    }

 private:
    std::atomic<bool> is_open_ = true;  ///< Avoids the lock in the usual case.
    mutable std::mutex mutex_;
    std::optional<Conflicts> conflicts_;
};

}  // namespace oncegate::proxy
