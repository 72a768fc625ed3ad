#include "store/cache/cached_store.hpp"

#include <utility>

namespace oncegate::store {
namespace {

using Clock = ResponseCache::Clock;

bool may_be_applied(const CallResult& result) {
    if (const auto* error = std::get_if<StoreError>(&result))
        return error->certainty == StoreError::Certainty::uncertain;
    const auto* written = std::get_if<WriteResult>(&result);
    return written != nullptr && *written == WriteResult::applied;
}

/// Awaits a claim or lookup and caches the record that it finds, if that record is completed or not replayable.
Task<CallResult> cache_result(ResponseCache& cache, Task<CallResult> read) {
    const auto started = Clock::now();
    auto result = co_await std::move(read);
    Record* record = existing_record(result);
    if (record != nullptr &&
        (record->state == core::State::completed || record->state == core::State::not_replayable)) {
        // A replay does not need these values.
        auto summary = std::exchange(record->summary, {});
        auto instance = std::exchange(record->instance, {});
        cache.insert(std::make_shared<const Record>(*record), started, Clock::now());
        record->summary = std::move(summary);
        record->instance = std::move(instance);
    }
    co_return result;
}

/// Awaits the deletion of the record `id` and removes that record from the cache.
Task<CallResult> invalidate_after(ResponseCache& cache, RecordId id, Task<CallResult> deletion) {
    auto result = co_await std::move(deletion);
    if (may_be_applied(result)) cache.invalidate(id, Clock::now());
    co_return result;
}

/// Caches the finished records that are read from the inner store. ExtendBlock only postpones their expiry, and Delete
/// is the only other operation that changes one. Any new operation that does so must also invalidate the cache.
class CachedStore final : public Store {
 public:
    CachedStore(std::unique_ptr<Store> store, ResponseCache& cache) : inner_(std::move(store)), cache_(cache) {}

    Task<CallResult> submit(Call&& call) override {
        if (std::holds_alternative<TryClaim>(call) || std::holds_alternative<Lookup>(call))
            return cache_result(cache_, inner_->submit(std::move(call)));
        if (const auto* deletion = std::get_if<Delete>(&call)) {
            const auto id = deletion->id;
            return invalidate_after(cache_, id, inner_->submit(std::move(call)));
        }
        return inner_->submit(std::move(call));
    }

    std::shared_ptr<const Record> peek(const RecordId& id) override { return cache_.find(id, Clock::now()); }
    bool reachable() const override { return inner_->reachable(); }
    void disconnect() override { inner_->disconnect(); }

 private:
    std::unique_ptr<Store> inner_;
    ResponseCache& cache_;
};

}  // namespace

std::unique_ptr<Store> make_cached_store(std::unique_ptr<Store> store, ResponseCache& cache) {
    return std::make_unique<CachedStore>(std::move(store), cache);
}

}  // namespace oncegate::store
