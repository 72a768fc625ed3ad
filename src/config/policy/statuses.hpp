#pragma once
// Reconciles `record.free_statuses` and `record.unknown_statuses` after the layers of a policy are merged.

#include <span>

#include "core/policy/policy.hpp"

namespace oncegate::config {

/// The statuses that one layer itself lists.
struct ListedStatuses {
    core::StatusSet free;
    core::StatusSet unknown;
    bool replaces_free = false;  ///< `free` is a whole list, and not entries with `add`.
};

/// Removes each status that a layer lists from the other list, if that list inherits it from an earlier layer or the
/// preset. `layers` is in inheritance order.
void reconcile_statuses(std::span<const ListedStatuses> layers, core::RecordRule& record);

/// Returns the value for `record.listed_free_statuses`. A list that replaces the default usually repeats its members,
/// which says nothing about the service. Such a member of the default or of `preset` counts only after `add`. On a
/// route that receives events it always counts, because a recorded error would lose the event.
core::StatusSet declared_free_statuses(std::span<const ListedStatuses> layers, const core::RecordRule& preset,
                                       const core::RecordRule& record, bool receives_events);

}  // namespace oncegate::config
