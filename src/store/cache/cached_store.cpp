#include "store/cache/cached_store.hpp"

#include <boost/asio/this_coro.hpp>
#include <utility>

#include "store/forwarding_store.hpp"

namespace oncegate::store {
namespace {

using Clock = ResponseCache::Clock;

bool may_be_applied(const StoreResult<WriteResult>& result) {
    if (result.has_value()) return *result == WriteResult::applied;
    return result.error().certainty == StoreError::Certainty::uncertain;
}

/// Awaits a claim or lookup and caches the record that it finds, if that record is completed or not replayable.
template <class T>
Task<StoreResult<T>> cache_result(ResponseCache& cache, Task<StoreResult<T>> read) {
    const auto started = Clock::now();
    auto result = co_await std::move(read);
    const Record* record = result ? existing_record(*result) : nullptr;
    if (record != nullptr && (record->state == core::State::completed || record->state == core::State::not_replayable))
        cache.insert(std::make_shared<const Record>(*record), started, Clock::now());
    co_return result;
}

/// Caches the finished records that are read from the inner store. Delete is the only operation that changes a finished
/// record; any new operation that does so must also invalidate the cache.
class CachedStore final : public ForwardingStore {
 public:
    CachedStore(std::unique_ptr<Store> store, ResponseCache& cache)
        : ForwardingStore(std::move(store)), cache_(cache) {}

    std::shared_ptr<const Record> peek(const RecordId& id) override { return cache_.find(id, Clock::now()); }

    Task<StoreResult<ClaimOutcome>> claim(Claim operation) override {
        return cache_result(cache_, inner().claim(std::move(operation)));
    }
    Task<StoreResult<std::optional<Record>>> lookup(Lookup operation) override {
        return cache_result(cache_, inner().lookup(operation));
    }
    Task<StoreResult<WriteResult>> delete_record(Delete operation) override {
        auto& cache = cache_;  // This object may be destroyed before the result arrives.
        const auto id = operation.id;
        auto result = co_await inner().delete_record(std::move(operation));
        if (may_be_applied(result)) cache.invalidate(id, Clock::now());
        co_return result;
    }

 private:
    ResponseCache& cache_;
};

}  // namespace

std::unique_ptr<Store> make_cached_store(std::unique_ptr<Store> store, ResponseCache& cache) {
    return std::make_unique<CachedStore>(std::move(store), cache);
}

Task<void> poll_invalidations(Store& store, ResponseCache& cache) {
    Timer timer(co_await asio::this_coro::executor);
    for (;;) {
        const auto started = Clock::now();
        const auto result = co_await store.invalidations();
        if (result.has_value()) cache.apply_invalidations(*result, started, Clock::now());
        timer.expires_at(started + cache.poll_interval());
        const auto [error] = co_await timer.async_wait(as_result);
        if (error) co_return;
    }
}

}  // namespace oncegate::store
