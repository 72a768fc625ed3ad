#include "store/cache/cached_store.hpp"

#include <boost/asio/this_coro.hpp>
#include <utility>

namespace oncegate::store {
namespace {

using Clock = ResponseCache::Clock;

bool may_be_applied(const StoreResult<WriteResult>& outcome) {
    if (outcome.has_value()) return *outcome == WriteResult::applied;
    return outcome.error().certainty == StoreError::Certainty::uncertain;
}

class CachedStore final : public Store {
 public:
    CachedStore(std::unique_ptr<Store> behind, ResponseCache& cache) : behind_(std::move(behind)), cache_(cache) {}

    std::shared_ptr<const Record> peek(const RecordId& id) override { return cache_.find(id, Clock::now()); }

    // After they waited these touch the cache alone: the store may be gone when the result comes.
    Task<StoreResult<ClaimOutcome>> claim(Claim operation) override {
        auto& cache = cache_;
        const auto asked = Clock::now();
        auto seen = co_await behind_->claim(std::move(operation));
        const auto* standing = seen.has_value() ? std::get_if<Record>(&*seen) : nullptr;
        if (standing != nullptr) remember(cache, *standing, asked);
        co_return seen;
    }
    Task<StoreResult<std::optional<Record>>> lookup(Lookup operation) override {
        auto& cache = cache_;
        const auto asked = Clock::now();
        auto seen = co_await behind_->lookup(operation);
        if (seen.has_value() && seen->has_value()) remember(cache, **seen, asked);
        co_return seen;
    }
    Task<StoreResult<WriteResult>> withdraw(Delete operation) override {
        auto& cache = cache_;
        const auto id = operation.id;
        auto changed = co_await behind_->withdraw(std::move(operation));
        if (may_be_applied(changed)) cache.withdrawn(id, Clock::now());
        co_return changed;
    }

    Task<StoreResult<WriteResult>> complete(Complete operation) override {
        return behind_->complete(std::move(operation));
    }
    Task<StoreResult<WriteResult>> release(Release operation) override { return behind_->release(operation); }
    Task<StoreResult<WriteResult>> mark_unknown(MarkUnknown operation) override {
        return behind_->mark_unknown(std::move(operation));
    }
    Task<StoreResult<WriteResult>> renew(Renew operation) override { return behind_->renew(operation); }
    Task<StoreResult<WriteResult>> put_chunk(PutChunk operation) override {
        return behind_->put_chunk(std::move(operation));
    }
    Task<StoreResult<std::optional<std::string>>> get_chunk(GetChunk operation) override {
        return behind_->get_chunk(operation);
    }
    // No errand changes a finished record. One that did would have to tell the cache, as withdraw() does.
    Task<StoreResult<CommandResult>> run(Command errand) override { return behind_->run(std::move(errand)); }
    Task<StoreResult<Invalidations>> withdrawn() override { return behind_->withdrawn(); }
    Task<StoreResult<Reaped>> reap(std::size_t limit) override { return behind_->reap(limit); }
    Task<std::string> probe() override { return behind_->probe(); }
    bool reachable() const override { return behind_->reachable(); }

 private:
    /// A copy, but for the response, which is shared: the caller's record is the caller's to change.
    static void remember(ResponseCache& cache, const Record& record, ResponseCache::Instant asked) {
        if (record.state != core::State::completed && record.state != core::State::not_replayable) return;
        cache.keep(std::make_shared<const Record>(record), asked, Clock::now());
    }

    std::unique_ptr<Store> behind_;
    ResponseCache& cache_;
};

}  // namespace

std::unique_ptr<Store> make_cached_store(std::unique_ptr<Store> behind, ResponseCache& cache) {
    return std::make_unique<CachedStore>(std::move(behind), cache);
}

Task<void> poll_invalidations(Store& store, ResponseCache& cache) {
    Timer timer(co_await asio::this_coro::executor);
    for (;;) {
        const auto asked = Clock::now();
        const auto seen = co_await store.withdrawn();
        if (seen.has_value()) cache.heard(*seen, asked, Clock::now());
        timer.expires_at(asked + cache.asking_interval());
        const auto [stopped] = co_await timer.async_wait(as_result);
        if (stopped) co_return;
    }
}

}  // namespace oncegate::store
