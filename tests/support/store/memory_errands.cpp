// Commands on the store in memory, by the same rules as records.
#include <algorithm>
#include <utility>

#include "store/legacy_reasons.hpp"
#include "support/store/memory_backend.hpp"

namespace oncegate::test {

using core::State;
using store::CommandResult;
using store::WriteResult;

namespace {

struct NameOf {
    std::string_view operator()(const store::DequeueDue&) const { return "take_due"; }
    std::string_view operator()(const store::FindScanBound&) const { return "look_ahead"; }
    std::string_view operator()(const store::Reschedule&) const { return "postpone"; }
    std::string_view operator()(const store::DropRequest&) const { return "drop_request"; }
    std::string_view operator()(const store::FindRequest&) const { return "find_request"; }
    std::string_view operator()(const store::ListDeadLetters&) const { return "list_given_up"; }
    std::string_view operator()(const store::LockEntity&) const { return "take_turn"; }
    std::string_view operator()(const store::AdvanceSequence&) const { return "note_delivered"; }
    std::string_view operator()(const store::PutCheckpoint&) const { return "put_checkpoint"; }
    std::string_view operator()(const store::GetCheckpoint&) const { return "get_checkpoint"; }
    std::string_view operator()(const store::ListRecords&) const { return "list_records"; }
};

/// The head alone, as a listing has it.
std::shared_ptr<const core::StoredResponse> without_body(const core::StoredResponse& response) {
    auto head = std::make_shared<core::StoredResponse>(response);
    head->body.clear();
    return head;
}

}  // namespace

std::string_view name_of(const store::Command& command) { return std::visit(NameOf{}, command); }

MemoryDatabase::Row* MemoryDatabase::find_kept(const store::RecordId& id) {
    auto* row = find(id);
    return row != nullptr && row->kept && store::expiry(row->record) > now_ms_ ? row : nullptr;
}

store::DeliveryStatus MemoryDatabase::status_of(const store::RecordId& id, const Row& row) const {
    store::DeliveryStatus status;
    status.id = id;
    status.created_ms = row.record.created_ms;
    status.route = row.record.route;
    status.tries = row.kept->tries;
    status.dead_lettered = row.kept->dead_lettered;
    status.due_ms = row.kept->dead_lettered ? store::expiry(row.record) : row.kept->due_ms;
    status.reason = row.kept->reason;
    status.maybe_executed = row.kept->maybe_executed;
    status.missing_route_count = row.kept->missing_route_count;
    return status;
}

std::vector<std::pair<std::int64_t, store::RecordId>> MemoryDatabase::due_between(std::int64_t from_ms,
                                                                                  std::int64_t until_ms) {
    std::vector<std::pair<std::int64_t, store::RecordId>> due;
    for (const auto& [id, row] : rows_) {
        const bool waits = find_kept(id) != nullptr && !row.kept->dead_lettered;
        if (waits && row.kept->due_ms >= from_ms && row.kept->due_ms <= until_ms)
            due.emplace_back(row.kept->due_ms, id);
    }
    std::sort(due.begin(), due.end());
    return due;
}

CommandResult MemoryDatabase::run(const store::FindScanBound& command) {
    const auto due = due_between(command.from_ms, now_ms_);
    return due.size() > command.places ? store::FindScanBound::Output(due[command.places].first) : std::nullopt;
}

CommandResult MemoryDatabase::run(const store::DequeueDue& command) {
    auto due = due_between(command.from_ms, std::min(now_ms_, command.until_ms.value_or(now_ms_)));
    std::erase_if(due, [&](const auto& one) {
        const auto& except = command.except;
        return std::find(except.begin(), except.end(), rows_.at(one.second).record.route) != except.end();
    });
    due.resize(std::min(due.size(), command.limit));
    std::vector<store::DueRequest> taken;
    for (const auto& [due_ms, id] : due) {
        auto& row = rows_.at(id);
        row.kept->due_ms = now_ms_ + command.hold_for.count();
        ++row.kept->tries;
        taken.push_back({id, row.record.created_ms, row.record.route, row.kept->tries, *row.kept->request});
    }
    return taken;
}

CommandResult MemoryDatabase::run(const store::Reschedule& command) {
    auto* row = find_kept(command.id);
    const bool is_that_life =
        row != nullptr && (command.created_ms == 0 || command.created_ms == row->record.created_ms);
    if (!is_that_life) return WriteResult::stale;
    if (command.attempt != 0 && command.attempt != row->record.attempt) return WriteResult::stale;
    if (command.unless_dead_lettered && row->kept->dead_lettered) return WriteResult::stale;
    row->kept->dead_lettered = !command.after;
    row->record.awaits_delivery = command.after && row->kept->request->acknowledged;
    if (command.after) row->kept->due_ms = now_ms_ + command.after->count();
    if (command.tries == store::Reschedule::RetryCount::reset) row->kept->tries = 0;
    row->kept->reason = store::stored_reason(command);
    row->kept->maybe_executed = command.maybe_executed;
    row->kept->missing_route_count = command.missing_route_count;
    return WriteResult::applied;
}

CommandResult MemoryDatabase::run(const store::DropRequest& command) {
    auto* row = find(command.id);
    if (row == nullptr || row->record.created_ms != command.created_ms) return WriteResult::applied;
    row->kept.reset();
    row->record.awaits_delivery = false;
    return WriteResult::applied;
}

CommandResult MemoryDatabase::run(const store::FindRequest& command) {
    const auto* row = find_kept(command.id);
    return row == nullptr ? std::nullopt : std::optional(status_of(command.id, *row));
}

CommandResult MemoryDatabase::run(const store::ListDeadLetters& command) {
    std::vector<store::DeliveryStatus> listed;
    auto next = command.after ? rows_.upper_bound(*command.after) : rows_.begin();
    for (; next != rows_.end() && listed.size() < command.limit; ++next) {
        const auto* row = find_kept(next->first);
        if (row != nullptr && row->kept->dead_lettered) listed.push_back(status_of(next->first, *row));
    }
    return listed;
}

bool MemoryDatabase::is_running(const store::RecordId& id) {
    const auto* row = find(id);
    return row != nullptr && store::effective_state(row->record, now_ms_) == State::in_flight;
}

CommandResult MemoryDatabase::run(const store::LockEntity& command) {
    auto& turn = turns_[command.entity];
    if (turn.expires_ms <= now_ms_) turn.sequence.clear();
    if (turn.sequence > command.sequence) return store::LockEntity::Status::superseded;
    if (turn.holder != command.id && is_running(turn.holder)) return store::LockEntity::Status::busy;
    turn.holder = command.id;
    turn.expires_ms = std::max(turn.expires_ms, now_ms_ + command.remember.count());
    return store::LockEntity::Status::taken;
}

CommandResult MemoryDatabase::run(const store::AdvanceSequence& command) {
    auto& turn = turns_[command.entity];
    turn.sequence = std::max(turn.sequence, command.sequence);
    turn.expires_ms = std::max(turn.expires_ms, now_ms_ + command.remember.count());
    return WriteResult::applied;
}

std::size_t MemoryDatabase::purge_entity_locks(std::size_t limit) {
    std::size_t forgotten = 0;
    for (auto next = turns_.begin(); next != turns_.end() && forgotten < limit;) {
        const auto current = next++;
        if (current->second.expires_ms > now_ms_ || is_running(current->second.holder)) continue;
        turns_.erase(current);
        ++forgotten;
    }
    return forgotten;
}

CommandResult MemoryDatabase::run(const store::PutCheckpoint& command) {
    auto* row = find(command.token.id);
    if (!store::is_open_for(command.token, row == nullptr ? nullptr : &row->record)) return WriteResult::stale;
    row->checkpoint = command.checkpoint;
    return WriteResult::applied;
}

CommandResult MemoryDatabase::run(const store::GetCheckpoint& command) {
    const auto* row = find(command.id);
    const bool is_that_life = row != nullptr && row->record.created_ms == command.created_ms;
    return is_that_life ? row->checkpoint : std::nullopt;
}

/// In the order of their ids: which comes first is for people to see, and nothing to rely on.
CommandResult MemoryDatabase::run(const store::ListRecords& command) {
    constexpr std::size_t rows_a_page = 10;  // few, so that every caller meets pages that are empty
    store::ListRecords::Page page;
    std::size_t looked_at = 0;
    for (const auto& [id, row] : rows_) {
        const auto place = base::to_hex(id);
        if (place <= command.cursor) continue;
        if (looked_at++ == rows_a_page || page.records.size() >= command.limit) return page;
        page.next = place;
        const auto state = store::effective_state(row.record, now_ms_);
        if (!state || !command.wants(*state)) continue;
        if (!command.route.empty() && row.record.route != command.route) continue;
        if (!std::equal(command.beginning.begin(), command.beginning.end(), id.begin())) continue;
        auto record = read(id, row, *state);
        if (record.response) record.response = without_body(*record.response);
        page.records.push_back(std::move(record));
    }
    page.next.clear();
    return page;
}

}  // namespace oncegate::test
