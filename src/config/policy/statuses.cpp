#include "config/policy/statuses.hpp"

namespace oncegate::config {

namespace {

constexpr int first_listable_status = 100;
constexpr int last_listable_status = 599;

/// Returns the number of the last layer that has `status` in `list`, starting at 1, or 0 if no layer does.
std::size_t last_listing_layer(std::span<const ListedStatuses> layers, core::StatusSet ListedStatuses::* list,
                               int status) {
    auto number = layers.size();
    while (number > 0 && !(layers[number - 1].*list).mentions(status)) --number;
    return number;
}

}  // namespace

void reconcile_statuses(std::span<const ListedStatuses> layers, core::RecordRule& record) {
    for (int status = first_listable_status; status <= last_listable_status; ++status) {
        const auto free_layer = last_listing_layer(layers, &ListedStatuses::free, status);
        const auto unknown_layer = last_listing_layer(layers, &ListedStatuses::unknown, status);
        const bool is_free = record.free_statuses.contains(status);
        if (!record.unknown_statuses.contains(status) || !record.free_statuses.mentions(status)) continue;
        // A conditional status may be in both lists, and is then unknown. That must hold for a prompt 502 or 504, which
        // a gateway sends after a crash, and for a status that the file lists as unknown.
        const bool may_leave_unknown = is_free || (unknown_layer == 0 && status != 502 && status != 504);
        if (free_layer > unknown_layer && may_leave_unknown) record.unknown_statuses.remove({status});
        if (unknown_layer > free_layer && is_free) record.free_statuses.remove({status});
    }
}

core::StatusSet declared_free_statuses(std::span<const ListedStatuses> layers, const core::RecordRule& preset,
                                       const core::RecordRule& record, bool receives_events) {
    const auto defaults = core::RecordRule().free_statuses.merge(preset.free_statuses);
    core::StatusSet declared;
    for (int status = first_listable_status; status <= last_listable_status; ++status) {
        const auto layer = last_listing_layer(layers, &ListedStatuses::free, status);
        if (layer == 0 || !record.free_statuses.mentions(status)) continue;
        if (receives_events || !layers[layer - 1].replaces_free || !defaults.mentions(status))
            declared.add(status, status);
    }
    return declared;
}

}  // namespace oncegate::config
