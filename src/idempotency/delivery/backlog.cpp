#include "idempotency/delivery/backlog.hpp"

#include <utility>

namespace oncegate::idempotency {

namespace {

constexpr int max_backlog_requests = 500;
/// An entity is crowded from this number of requests. A backlog that is full of such shares has about as many entities
/// as the route can send concurrently by default.
constexpr int entity_share = 16;

int concurrency_of(const core::Policy& policy) { return static_cast<int>(policy.completer->concurrency); }

}  // namespace

DeliveryBacklog::Entry::Entry(DeliveryBacklog& backlog, std::string entity, async::Account memory, bool is_dequeued)
    : backlog_(backlog), entity_(std::move(entity)), memory_(std::move(memory)), is_dequeued_(is_dequeued) {
    const auto bytes = memory_.held(async::Resource::memory);
    if (!entity_.empty()) {
        auto& load = backlog_.entities_[entity_];
        if (load.requests + 1 == entity_share) backlog_.crowded_.insert(entity_);
        ++load.requests;
        load.bytes += bytes;
    }
    ++backlog_.total_.requests;
    backlog_.total_.bytes += bytes;
    if (is_dequeued_) ++backlog_.dequeued_;
}

DeliveryBacklog::Entry::~Entry() {
    const auto bytes = memory_.held(async::Resource::memory);
    --backlog_.total_.requests;
    backlog_.total_.bytes -= bytes;
    if (is_dequeued_) --backlog_.dequeued_;
    const auto entry = backlog_.entities_.find(entity_);
    if (entry == backlog_.entities_.end()) return;
    auto& load = entry->second;
    load.bytes -= bytes;
    if (load.requests-- == entity_share) {
        backlog_.crowded_.erase(entity_);
        backlog_.has_uncrowded_ = backlog_.has_more_;
    }
    if (load.requests == 0) backlog_.entities_.erase(entry);
}

DeliveryBacklog::Load DeliveryBacklog::surplus() const {
    Load surplus;
    for (const auto& entity : crowded_) {
        const auto& load = entities_.at(entity);
        surplus.requests += load.requests - entity_share;
        surplus.bytes += load.bytes - load.bytes * entity_share / static_cast<std::uint64_t>(load.requests);
    }
    return surplus;
}

bool DeliveryBacklog::accepts_new(const core::Policy& policy, const std::string& entity,
                                  std::uint64_t spare_bytes) const {
    const auto ignored = crowded_.contains(entity) ? Load() : surplus();
    return total_.requests - ignored.requests < max_backlog_requests + concurrency_of(policy) &&
           total_.bytes - ignored.bytes <= spare_bytes;
}

/// New requests do not count here, because they would otherwise keep the oldest requests in the store for as long as
/// the receiver is overloaded.
DeliveryBacklog::Room DeliveryBacklog::room(const core::Policy& policy, std::uint64_t spare_bytes) const {
    // With `order`, many requests can wait for one entity while those of other entities could be sent.
    const int limit = (policy.order ? max_backlog_requests : 2 * max_dequeue_requests) + concurrency_of(policy);
    if (dequeued_ < limit && total_.bytes <= spare_bytes) return Room::all;
    const auto ignored = surplus();
    const bool has_room = dequeued_ - ignored.requests < limit && total_.bytes - ignored.bytes <= spare_bytes;
    return has_room ? Room::uncrowded_entities : Room::none;
}

void DeliveryBacklog::expect(const std::string& entity) {
    has_more_ = true;
    if (!crowded_.contains(entity)) has_uncrowded_ = true;
}

void DeliveryBacklog::end_search(Room searched) {
    has_more_ = searched != Room::all;
    has_uncrowded_ = searched == Room::none;
}

}  // namespace oncegate::idempotency
