// Errands on the store in memory, by the same rules as records.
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

std::string_view name_of(const store::Command& errand) { return std::visit(NameOf{}, errand); }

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
    status.given_up = row.kept->given_up;
    status.due_ms = row.kept->given_up ? store::expiry(row.record) : row.kept->due_ms;
    status.reason = row.kept->reason;
    status.maybe_executed = row.kept->maybe_executed;
    status.missing_route_count = row.kept->missing_route_count;
    return status;
}

std::vector<std::pair<std::int64_t, store::RecordId>> MemoryDatabase::due_between(std::int64_t from_ms,
                                                                                  std::int64_t until_ms) {
    std::vector<std::pair<std::int64_t, store::RecordId>> due;
    for (const auto& [id, row] : rows_) {
        const bool waits = find_kept(id) != nullptr && !row.kept->given_up;
        if (waits && row.kept->due_ms >= from_ms && row.kept->due_ms <= until_ms)
            due.emplace_back(row.kept->due_ms, id);
    }
    std::sort(due.begin(), due.end());
    return due;
}

CommandResult MemoryDatabase::run(const store::FindScanBound& errand) {
    const auto due = due_between(errand.from_ms, now_ms_);
    return due.size() > errand.places ? store::FindScanBound::Answer(due[errand.places].first) : std::nullopt;
}

CommandResult MemoryDatabase::run(const store::DequeueDue& errand) {
    auto due = due_between(errand.from_ms, std::min(now_ms_, errand.until_ms.value_or(now_ms_)));
    std::erase_if(due, [&](const auto& one) {
        const auto& except = errand.except;
        return std::find(except.begin(), except.end(), rows_.at(one.second).record.route) != except.end();
    });
    due.resize(std::min(due.size(), errand.limit));
    std::vector<store::DueRequest> taken;
    for (const auto& [due_ms, id] : due) {
        auto& row = rows_.at(id);
        row.kept->due_ms = now_ms_ + errand.hold_for.count();
        ++row.kept->tries;
        taken.push_back({id, row.record.created_ms, row.record.route, row.kept->tries, *row.kept->request});
    }
    return taken;
}

CommandResult MemoryDatabase::run(const store::Reschedule& errand) {
    auto* row = find_kept(errand.id);
    const bool is_that_life = row != nullptr && (errand.created_ms == 0 || errand.created_ms == row->record.created_ms);
    if (!is_that_life) return WriteResult::stale;
    if (errand.attempt != 0 && errand.attempt != row->record.attempt) return WriteResult::stale;
    if (errand.unless_given_up && row->kept->given_up) return WriteResult::stale;
    row->kept->given_up = !errand.after;
    row->record.awaits_delivery = errand.after && row->kept->request->acknowledged;
    if (errand.after) row->kept->due_ms = now_ms_ + errand.after->count();
    if (errand.tries == store::Reschedule::Tries::begin_anew) row->kept->tries = 0;
    row->kept->reason = store::stored_reason(errand);
    row->kept->maybe_executed = errand.maybe_executed;
    row->kept->missing_route_count = errand.missing_route_count;
    return WriteResult::applied;
}

CommandResult MemoryDatabase::run(const store::DropRequest& errand) {
    auto* row = find(errand.id);
    if (row == nullptr || row->record.created_ms != errand.created_ms) return WriteResult::applied;
    row->kept.reset();
    row->record.awaits_delivery = false;
    return WriteResult::applied;
}

CommandResult MemoryDatabase::run(const store::FindRequest& errand) {
    const auto* row = find_kept(errand.id);
    return row == nullptr ? std::nullopt : std::optional(status_of(errand.id, *row));
}

CommandResult MemoryDatabase::run(const store::ListDeadLetters& errand) {
    std::vector<store::DeliveryStatus> listed;
    auto next = errand.after ? rows_.upper_bound(*errand.after) : rows_.begin();
    for (; next != rows_.end() && listed.size() < errand.limit; ++next) {
        const auto* row = find_kept(next->first);
        if (row != nullptr && row->kept->given_up) listed.push_back(status_of(next->first, *row));
    }
    return listed;
}

bool MemoryDatabase::is_running(const store::RecordId& id) {
    const auto* row = find(id);
    return row != nullptr && store::judge(row->record, now_ms_) == State::in_flight;
}

CommandResult MemoryDatabase::run(const store::LockEntity& errand) {
    auto& turn = turns_[errand.entity];
    if (turn.expires_ms <= now_ms_) turn.sequence.clear();
    if (turn.sequence > errand.sequence) return store::LockEntity::Turn::overtaken;
    if (turn.holder != errand.id && is_running(turn.holder)) return store::LockEntity::Turn::busy;
    turn.holder = errand.id;
    turn.expires_ms = std::max(turn.expires_ms, now_ms_ + errand.remember.count());
    return store::LockEntity::Turn::taken;
}

CommandResult MemoryDatabase::run(const store::AdvanceSequence& errand) {
    auto& turn = turns_[errand.entity];
    turn.sequence = std::max(turn.sequence, errand.sequence);
    turn.expires_ms = std::max(turn.expires_ms, now_ms_ + errand.remember.count());
    return WriteResult::applied;
}

std::size_t MemoryDatabase::forget_turns(std::size_t limit) {
    std::size_t forgotten = 0;
    for (auto next = turns_.begin(); next != turns_.end() && forgotten < limit;) {
        const auto current = next++;
        if (current->second.expires_ms > now_ms_ || is_running(current->second.holder)) continue;
        turns_.erase(current);
        ++forgotten;
    }
    return forgotten;
}

CommandResult MemoryDatabase::run(const store::PutCheckpoint& errand) {
    auto* row = find(errand.hold.id);
    if (!store::is_open_for(errand.hold, row == nullptr ? nullptr : &row->record)) return WriteResult::stale;
    row->checkpoint = errand.checkpoint;
    return WriteResult::applied;
}

CommandResult MemoryDatabase::run(const store::GetCheckpoint& errand) {
    const auto* row = find(errand.id);
    const bool is_that_life = row != nullptr && row->record.created_ms == errand.created_ms;
    return is_that_life ? row->checkpoint : std::nullopt;
}

/// In the order of their ids: which comes first is for people to see, and nothing to rely on.
CommandResult MemoryDatabase::run(const store::ListRecords& errand) {
    constexpr std::size_t rows_a_page = 10;  // few, so that every caller meets pages that are empty
    store::ListRecords::Page page;
    std::size_t looked_at = 0;
    for (const auto& [id, row] : rows_) {
        const auto place = base::to_hex(id);
        if (place <= errand.cursor) continue;
        if (looked_at++ == rows_a_page || page.records.size() >= errand.limit) return page;
        page.next = place;
        const auto state = store::judge(row.record, now_ms_);
        if (!state || !errand.wants(*state)) continue;
        if (!errand.route.empty() && row.record.route != errand.route) continue;
        if (!std::equal(errand.beginning.begin(), errand.beginning.end(), id.begin())) continue;
        auto record = read(id, row, *state);
        if (record.response) record.response = without_body(*record.response);
        page.records.push_back(std::move(record));
    }
    page.next.clear();
    return page;
}

}  // namespace oncegate::test
