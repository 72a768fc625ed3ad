#include "support/store/memory_backend.hpp"

#include <algorithm>
#include <boost/asio/post.hpp>
#include <utility>

#include "async/event.hpp"
#include "async/task.hpp"
#include "store/record_codec.hpp"

namespace oncegate::test {

namespace asio = boost::asio;
using core::State;
using store::CallResult;
using store::Transition;
using store::WriteResult;

struct MemoryDatabase::Waiter {
    explicit Waiter(const Executor& owner) : executor(owner), resumed(owner) {}
    Executor executor;
    async::OneShot<bool> resumed;
};

class MemoryBackend final : public store::Backend {
 public:
    MemoryBackend(MemoryDatabase& database, Executor executor) : database_(database), executor_(std::move(executor)) {}

    Task<std::vector<CallResult>> apply(store::Batch batch) override {
        co_await wait_while_paused();
        co_return database_.apply(batch);
    }

    bool is_distributed() const override { return database_.distributed_; }

 private:
    Task<void> wait_while_paused() {
        std::shared_ptr<MemoryDatabase::Waiter> waiter;
        {
            const std::lock_guard lock(database_.mutex_);
            if (database_.paused_) {
                waiter = std::make_shared<MemoryDatabase::Waiter>(executor_);
                database_.waiters_.push_back(waiter);
            }
        }
        if (waiter) co_await waiter->resumed.get();
    }

    MemoryDatabase& database_;
    Executor executor_;
};

MemoryDatabase::MemoryDatabase() = default;
MemoryDatabase::~MemoryDatabase() = default;

std::unique_ptr<store::Backend> MemoryDatabase::connect(Executor executor) {
    return std::make_unique<MemoryBackend>(*this, std::move(executor));
}

std::int64_t MemoryDatabase::now_ms() const {
    const std::lock_guard lock(mutex_);
    return now_ms_;
}

void MemoryDatabase::advance(store::milliseconds duration) {
    const std::lock_guard lock(mutex_);
    now_ms_ += duration.count();
}

void MemoryDatabase::set_schema_version(std::int64_t version) {
    const std::lock_guard lock(mutex_);
    schema_version_ = version;
}

void MemoryDatabase::fail_next(store::StoreError error, When when, std::string_view operation, std::size_t times) {
    const std::lock_guard lock(mutex_);
    failures_.push_back({std::move(error), when, std::string(operation), times});
}

void MemoryDatabase::fail_always(store::StoreError error) {
    const std::lock_guard lock(mutex_);
    outage_ = std::move(error);
}

void MemoryDatabase::recover() {
    const std::lock_guard lock(mutex_);
    outage_.reset();
    failures_.clear();
}

void MemoryDatabase::before_takeover(std::function<void()> action) {
    const std::lock_guard lock(mutex_);
    before_takeover_ = std::move(action);
}

void MemoryDatabase::pause() {
    const std::lock_guard lock(mutex_);
    paused_ = true;
}

void MemoryDatabase::resume() {
    std::vector<std::shared_ptr<Waiter>> resumed;
    {
        const std::lock_guard lock(mutex_);
        paused_ = false;
        resumed.swap(waiters_);
    }
    for (auto& waiter : resumed) {
        const auto executor = waiter->executor;
        asio::post(executor, [waiter] { waiter->resumed.set(true); });
    }
}

std::size_t MemoryDatabase::blocked_calls() const {
    const std::lock_guard lock(mutex_);
    return waiters_.size();
}

std::size_t MemoryDatabase::call_count(std::string_view operation) const {
    const std::lock_guard lock(mutex_);
    const auto found = call_counts_.find(operation);
    return found == call_counts_.end() ? 0 : found->second;
}

std::size_t MemoryDatabase::batches() const {
    const std::lock_guard lock(mutex_);
    return batches_;
}

std::size_t MemoryDatabase::records() const {
    const std::lock_guard lock(mutex_);
    return rows_.size();
}

std::vector<store::RecordId> MemoryDatabase::ids() const {
    const std::lock_guard lock(mutex_);
    std::vector<store::RecordId> ids;
    for (const auto& [id, row] : rows_) ids.push_back(id);
    return ids;
}

std::size_t MemoryDatabase::chunks() const {
    const std::lock_guard lock(mutex_);
    return chunks_.size();
}

std::vector<CallResult> MemoryDatabase::apply(const store::Batch& batch) {
    const auto is_takeover = [](const store::Call& operation) {
        const auto* claim = std::get_if<store::Claim>(&operation);
        return claim != nullptr && claim->take_over_unknown;
    };
    std::unique_lock lock(mutex_);
    if (before_takeover_ && std::ranges::any_of(batch, is_takeover)) {
        const auto action = std::exchange(before_takeover_, nullptr);
        lock.unlock();
        action();
        lock.lock();
    }
    if (store::is_batched(batch.front())) ++batches_;
    std::vector<CallResult> results;
    for (const auto& operation : batch)
        results.push_back(apply_or_fail<CallResult>(store::call_name(operation), [&] { return apply_one(operation); }));
    return results;
}

template <class Output, class Apply>
Output MemoryDatabase::apply_or_fail(std::string_view name, Apply apply) {
    ++call_counts_[std::string(name)];
    if (outage_) return *outage_;
    for (auto failure = failures_.begin(); failure != failures_.end(); ++failure) {
        if (!failure->operation.empty() && failure->operation != name) continue;
        auto error = failure->error;
        const auto when = failure->when;
        if (--failure->times == 0) failures_.erase(failure);
        if (when == When::after_applying) apply();
        return error;
    }
    return apply();
}

CallResult MemoryDatabase::apply_one(const store::Call& operation) {
    return std::visit([this](const auto& alternative) { return run(alternative); }, operation);
}

MemoryDatabase::Row* MemoryDatabase::find(const store::RecordId& id) {
    const auto found = rows_.find(id);
    return found == rows_.end() ? nullptr : &found->second;
}

store::Record MemoryDatabase::read(const store::RecordId& id, const Row& row, State state) const {
    auto record = store::make_record(id, row.record, state);
    record->now_ms = now_ms_;
    if (state == State::completed) record->response = row.response;
    return std::move(*record);
}

CallResult MemoryDatabase::run(const store::Claim& operation) {
    auto* row = find(operation.id);
    auto fingerprint = store::encode_fingerprint(operation.fingerprint);
    const auto* before = row == nullptr ? nullptr : &row->record;
    const auto decision = store::decide_claim(before, operation, fingerprint, now_ms_);
    if (decision == store::ClaimDecision::existing) {
        const auto state = store::effective_state(*before, now_ms_).value_or(State::tombstone);
        return store::ClaimOutcome(read(operation.id, *row, state));
    }
    if (decision == store::ClaimDecision::repeat) return store::ClaimOutcome(store::make_claimed(decision, *before));
    // A takeover preserves the stored request and the checkpoint.
    Row next = decision == store::ClaimDecision::take_over ? *row : Row();
    next.record = store::begin_attempt(before, decision, operation, std::move(fingerprint), now_ms_);
    if (operation.request && next.record.attempt == 1) {
        next.delivery = Delivery{operation.request, now_ms_ + operation.request->after.count(), 0, false, {}};
        next.record.awaits_delivery = operation.request->acknowledged;
    } else if (operation.request && operation.request->acknowledged) {
        if (!next.delivery)
            next.delivery = Delivery{nullptr, next.record.created_ms + operation.request->after.count(), 0, false, {}};
        next.delivery->request = operation.request;
        next.record.awaits_delivery = !next.delivery->dead_lettered;
    }
    const auto claimed = store::make_claimed(decision, next.record);
    if (!claimed.took_over) std::erase_if(chunks_, [&](const auto& chunk) { return chunk.first.id == operation.id; });
    rows_[operation.id] = std::move(next);
    return store::ClaimOutcome(claimed);
}

CallResult MemoryDatabase::run(const store::Complete& operation) {
    auto* row = find(operation.token.id);
    const auto transition = store::transition_for(operation, row == nullptr ? nullptr : &row->record);
    if (transition != Transition::write) return store::write_result(transition);
    row->record.state = operation.state;
    row->record.completed_ms = now_ms_;
    row->record.reason = operation.reason;
    row->record.upstream_committed = operation.by == store::Complete::By::upstream;
    row->record.awaits_delivery = false;
    row->response = operation.response;
    row->delivery.reset();
    return WriteResult::applied;
}

CallResult MemoryDatabase::run(const store::Release& operation) {
    auto* row = find(operation.token.id);
    const auto transition = store::transition_for(operation, row == nullptr ? nullptr : &row->record);
    if (transition != Transition::write) return store::write_result(transition);
    std::erase_if(chunks_, [&](const auto& chunk) { return chunk.first.id == operation.token.id; });
    rows_.erase(operation.token.id);
    return WriteResult::applied;
}

CallResult MemoryDatabase::run(const store::MarkUnknown& operation) {
    auto* row = find(operation.token.id);
    const auto transition = store::transition_for(operation, row == nullptr ? nullptr : &row->record);
    if (transition != Transition::write) return store::write_result(transition);
    row->record = store::marked_unknown(row->record, operation, now_ms_);
    return WriteResult::applied;
}

CallResult MemoryDatabase::run(const store::Renew& operation) {
    auto* row = find(operation.token.id);
    const auto transition = store::transition_for(operation, row == nullptr ? nullptr : &row->record);
    if (transition != Transition::write) return store::write_result(transition);
    row->record.lease_until_ms = now_ms_ + operation.lease.count();
    return WriteResult::applied;
}

CallResult MemoryDatabase::run(const store::PutChunk& operation) {
    const auto* row = find(operation.token.id);
    const auto transition = store::transition_for(operation, row == nullptr ? nullptr : &row->record);
    if (transition != Transition::write) return WriteResult::stale;
    chunks_[{operation.token.id, operation.token.owner, operation.index}] = operation.bytes;
    return WriteResult::applied;
}

CallResult MemoryDatabase::run(const store::Lookup& operation) {
    const auto* row = find(operation.id);
    if (row == nullptr) return std::optional<store::Record>();
    const auto state = store::effective_state(row->record, now_ms_);
    if (!state) return std::optional<store::Record>();
    return std::optional<store::Record>(read(operation.id, *row, *state));
}

CallResult MemoryDatabase::run(const store::GetChunk& operation) {
    const auto* row = find(operation.id);
    if (row == nullptr || row->record.state != State::completed || row->record.attempt != operation.attempt ||
        row->record.created_ms != operation.created_ms)
        return std::optional<std::string>();
    const auto chunk = chunks_.find({operation.id, row->record.owner, operation.index});
    if (chunk == chunks_.end()) return std::optional<std::string>();
    return std::optional<std::string>(chunk->second);
}

CallResult MemoryDatabase::run(const store::Delete& operation) {
    const auto* row = find(operation.id);
    const auto transition = store::transition_for(operation, row == nullptr ? nullptr : &row->record, now_ms_);
    if (transition == Transition::stale) return WriteResult::stale;
    if (operation.unless_delivery_pending && row != nullptr && row->delivery && !row->delivery->dead_lettered)
        return WriteResult::stale;
    std::erase_if(chunks_, [&](const auto& chunk) { return chunk.first.id == operation.id; });
    rows_.erase(operation.id);
    const auto invalidation = invalidations_.find(operation.id);
    const auto earlier = invalidation == invalidations_.end() ? std::nullopt : std::optional(invalidation->second);
    invalidations_[operation.id] = earlier ? std::max(now_ms_, *earlier + 1) : now_ms_;
    return WriteResult::applied;
}

store::CallResult MemoryDatabase::run(const store::Probe&) { return store::Probe::Output(); }

store::CallResult MemoryDatabase::run(const store::CountRecords&) { return store::CountRecords::Output(); }

store::CallResult MemoryDatabase::run(const store::PollInvalidations&) {
    store::Invalidations result;
    result.now_ms = now_ms_;
    result.schema_version = schema_version_;
    for (const auto& [id, at_ms] : invalidations_) {
        if (at_ms > now_ms_ - store::invalidation_window.count()) result.listed.push_back({id, at_ms});
    }
    result.too_many = result.listed.size() > store::invalidations_listed_max;
    if (result.too_many) result.listed.clear();
    return result;
}

store::CallResult MemoryDatabase::run(const store::Reap& command) {
    const auto limit = command.limit;
    std::erase_if(invalidations_, [&](const auto& invalidation) {
        return invalidation.second <= now_ms_ - store::invalidation_window.count();
    });
    store::Reaped reaped;
    std::size_t chunks = 0;
    std::size_t bytes = 0;
    for (auto next = rows_.begin(); next != rows_.end();) {
        const auto current = next++;
        const auto removal = store::decide_removal(current->second.record, now_ms_ - command.grace.count());
        if (removal == store::Removal::keep) continue;
        auto chunk = chunks_.lower_bound({current->first, {}, 0});
        for (; chunk != chunks_.end() && chunk->first.id == current->first && chunks < store::reap_chunks_max; ++chunks)
            chunk = chunks_.erase(chunk);
        reaped.more = reaped.records == limit || chunks == store::reap_chunks_max || bytes >= store::reap_bytes_max;
        if (reaped.more) break;
        ++reaped.records;
        if (current->second.response) bytes += current->second.response->body.size();
        if (removal == store::Removal::remove) {
            rows_.erase(current);
            continue;
        }
        Row tombstone;
        tombstone.record = std::move(current->second.record);
        tombstone.record.tombstone_until_ms = store::purge_at(tombstone.record);
        tombstone.record.completed_ms.reset();
        tombstone.record.state = State::tombstone;
        current->second = std::move(tombstone);
    }
    reaped.more = purge_entity_locks(limit) == limit || reaped.more;
    return reaped;
}

}  // namespace oncegate::test
