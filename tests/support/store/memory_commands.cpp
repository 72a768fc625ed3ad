// The store commands of MemoryDatabase.
#include <algorithm>
#include <utility>

#include "support/store/memory_backend.hpp"

namespace oncegate::test {

using core::State;
using store::CallResult;
using store::WriteResult;

namespace {

/// Returns a copy without the body, because listings omit response bodies.
std::shared_ptr<const core::StoredResponse> without_body(const core::StoredResponse& response) {
    auto head = std::make_shared<core::StoredResponse>(response);
    head->body.clear();
    return head;
}

}  // namespace

MemoryDatabase::Row* MemoryDatabase::find_with_request(const store::RecordId& id) {
    auto* row = find(id);
    return row != nullptr && row->delivery && store::expiry(row->record) > now_ms_ ? row : nullptr;
}

store::DeliveryStatus MemoryDatabase::delivery_status(const store::RecordId& id, const Row& row) const {
    store::DeliveryStatus status;
    status.id = id;
    status.created_ms = row.record.created_ms;
    status.route = row.record.route;
    status.tries = row.delivery->tries;
    status.dead_lettered = row.delivery->dead_lettered;
    status.due_ms = row.delivery->dead_lettered ? store::expiry(row.record) : row.delivery->due_ms;
    status.reason = row.delivery->reason;
    status.maybe_executed = row.delivery->maybe_executed;
    status.missing_route_count = row.delivery->missing_route_count;
    return status;
}

std::vector<std::pair<std::int64_t, store::RecordId>> MemoryDatabase::due_between(std::int64_t from_ms,
                                                                                  std::int64_t until_ms) {
    std::vector<std::pair<std::int64_t, store::RecordId>> due;
    for (const auto& [id, row] : rows_) {
        const bool is_pending = find_with_request(id) != nullptr && !row.delivery->dead_lettered;
        if (is_pending && row.delivery->due_ms >= from_ms && row.delivery->due_ms <= until_ms)
            due.emplace_back(row.delivery->due_ms, id);
    }
    std::sort(due.begin(), due.end());
    return due;
}

CallResult MemoryDatabase::run(const store::FindScanBound& command) {
    const auto due = due_between(command.from_ms, now_ms_);
    return due.size() > command.offset ? store::FindScanBound::Output(due[command.offset].first) : std::nullopt;
}

CallResult MemoryDatabase::run(const store::DequeueDue& command) {
    auto due = due_between(command.from_ms, std::min(now_ms_, command.until_ms.value_or(now_ms_)));
    std::erase_if(due, [&](const auto& entry) {
        const auto& excluded = command.excluded_routes;
        return std::find(excluded.begin(), excluded.end(), rows_.at(entry.second).record.route) != excluded.end();
    });
    due.resize(std::min(due.size(), command.limit));
    std::vector<store::DueRequest> dequeued;
    for (const auto& [due_ms, id] : due) {
        auto& row = rows_.at(id);
        row.delivery->due_ms = now_ms_ + command.visibility_timeout.count();
        ++row.delivery->tries;
        dequeued.push_back({id, row.record.created_ms, row.record.route, row.delivery->tries, *row.delivery->request});
    }
    return dequeued;
}

CallResult MemoryDatabase::run(const store::Reschedule& command) {
    auto* row = find_with_request(command.id);
    const bool same_incarnation =
        row != nullptr && (command.created_ms == 0 || command.created_ms == row->record.created_ms);
    if (!same_incarnation) return WriteResult::stale;
    if (command.attempt != 0 && command.attempt != row->record.attempt) return WriteResult::stale;
    if (command.unless_dead_lettered && row->delivery->dead_lettered) return WriteResult::stale;
    row->delivery->dead_lettered = !command.after;
    row->record.awaits_delivery = command.after && row->delivery->request->acknowledged;
    if (command.after) row->delivery->due_ms = now_ms_ + command.after->count();
    if (command.tries == store::Reschedule::RetryCount::reset) row->delivery->tries = 0;
    row->delivery->reason = command.reason;
    row->delivery->maybe_executed = command.maybe_executed;
    row->delivery->missing_route_count = command.missing_route_count;
    return WriteResult::applied;
}

CallResult MemoryDatabase::run(const store::DropRequest& command) {
    auto* row = find(command.id);
    if (row == nullptr || row->record.created_ms != command.created_ms) return WriteResult::applied;
    row->delivery.reset();
    row->record.awaits_delivery = false;
    return WriteResult::applied;
}

CallResult MemoryDatabase::run(const store::FindRequest& command) {
    const auto* row = find_with_request(command.id);
    return row == nullptr ? std::nullopt : std::optional(delivery_status(command.id, *row));
}

CallResult MemoryDatabase::run(const store::ListDeadLetters& command) {
    std::vector<store::DeliveryStatus> listed;
    auto next = command.after ? rows_.upper_bound(*command.after) : rows_.begin();
    for (; next != rows_.end() && listed.size() < command.limit; ++next) {
        const auto* row = find_with_request(next->first);
        if (row != nullptr && row->delivery->dead_lettered) listed.push_back(delivery_status(next->first, *row));
    }
    return listed;
}

CallResult MemoryDatabase::run(const store::FindEarlierRequest& command) {
    const auto rank = [](const auto& status) { return std::pair(status.dead_lettered, status.created_ms); };
    std::optional<store::DeliveryStatus> first;
    for (const auto& [id, row] : rows_) {
        if (find_with_request(id) == nullptr || row.record.created_ms >= command.created_ms) continue;
        const auto& request = *row.delivery->request;
        if (request.entity != std::string(command.entity.begin(), command.entity.end())) continue;
        const auto status = delivery_status(id, row);
        if (request.sequence == command.sequence && (!first || rank(status) < rank(*first))) first = status;
    }
    return first;
}

bool MemoryDatabase::is_running(const store::RecordId& id) {
    const auto* row = find(id);
    return row != nullptr && store::effective_state(row->record, now_ms_) == State::in_flight;
}

CallResult MemoryDatabase::run(const store::LockEntity& command) {
    auto& lock = entity_locks_[command.entity];
    if (lock.expires_ms <= now_ms_) lock.sequence.clear();
    if (lock.holder != command.id && is_running(lock.holder)) return store::LockEntity::Status::busy;
    if (lock.sequence > command.sequence) return store::LockEntity::Status::superseded;
    lock.holder = command.id;
    lock.expires_ms = std::max(lock.expires_ms, now_ms_ + command.retention.count());
    return store::LockEntity::Status::acquired;
}

CallResult MemoryDatabase::run(const store::AdvanceSequence& command) {
    auto& lock = entity_locks_[command.entity];
    const auto previous = lock.expires_ms > now_ms_ ? lock.sequence : std::string();
    lock.sequence = previous == command.replaces ? command.sequence : std::max(previous, command.sequence);
    lock.expires_ms = std::max(lock.expires_ms, now_ms_ + command.retention.count());
    return previous;
}

CallResult MemoryDatabase::run(const store::ListRoutes&) {
    return store::ListRoutes::Output{now_ms_, routes_, instances_};
}

CallResult MemoryDatabase::run(const store::UpdateRoutes& command) {
    for (const auto& route : command.merge) {
        const auto found = std::ranges::find(routes_, route.id, &store::StoredRoute::id);
        (found == routes_.end() ? routes_.emplace_back(route) : *found).merge(route);
    }
    if (const auto& instance = command.put_instance) {
        std::erase_if(instances_, [&](const auto& row) { return row.name == instance->name; });
        instances_.push_back(*instance);
    }
    for (const auto& instance : command.delete_instances) {
        std::erase_if(instances_, [&](const auto& row) {
            return row.name == instance.name && row.renewed_ms <= instance.renewed_ms;
        });
    }
    const auto& route = command.delete_route;
    if (route && std::ranges::none_of(instances_, [&](const auto& row) { return row.serves(*route); })) {
        std::erase_if(routes_,
                      [&](const auto& row) { return row.id == route->id && row.last_used_ms <= route->last_used_ms; });
    }
    return store::UpdateRoutes::Output();
}

std::size_t MemoryDatabase::purge_entity_locks(std::size_t limit) {
    std::size_t purged = 0;
    for (auto next = entity_locks_.begin(); next != entity_locks_.end() && purged < limit;) {
        const auto current = next++;
        if (current->second.expires_ms > now_ms_ || is_running(current->second.holder)) continue;
        entity_locks_.erase(current);
        ++purged;
    }
    return purged;
}

CallResult MemoryDatabase::run(const store::PutCheckpoint& command) {
    auto* row = find(command.token.id);
    if (!store::is_open_for(command.token, row == nullptr ? nullptr : &row->record)) return WriteResult::stale;
    row->checkpoint = command.checkpoint;
    return WriteResult::applied;
}

CallResult MemoryDatabase::run(const store::GetCheckpoint& command) {
    const auto* row = find(command.id);
    const bool same_incarnation = row != nullptr && row->record.created_ms == command.created_ms;
    return same_incarnation ? row->checkpoint : std::nullopt;
}

/// Lists records in ID order. The real stores use a different order, on which callers must not depend.
CallResult MemoryDatabase::run(const store::ListRecords& command) {
    constexpr std::size_t rows_per_page = 10;  // small, so that tests encounter empty pages
    store::ListRecords::Page page;
    std::size_t scanned = 0;
    for (const auto& [id, row] : rows_) {
        const auto cursor = base::to_hex(id);
        if (cursor <= command.cursor) continue;
        if (scanned++ == rows_per_page || page.records.size() >= command.limit) return page;
        page.next = cursor;
        const auto state =
            command.listed_state(store::effective_state(row.record, now_ms_), row.record.route, row.record.created_ms);
        if (!state) continue;
        if (!std::equal(command.id_prefix.begin(), command.id_prefix.end(), id.begin())) continue;
        auto record = read(id, row, *state);
        if (record.response) record.response = without_body(*record.response);
        page.records.push_back(std::move(record));
    }
    page.next.clear();
    return page;
}

}  // namespace oncegate::test
