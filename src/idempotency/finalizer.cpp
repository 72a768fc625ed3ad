#include "idempotency/finalizer.hpp"

#include "async/counters.hpp"
#include "base/clock.hpp"

namespace oncegate::idempotency {

namespace {

constexpr std::uint64_t max_pending_writes = 10'000;
constexpr std::uint64_t max_pending_memory = 64ULL << 20;
constexpr std::uint64_t max_pending_file_bytes = 4ULL << 30;

class Backoff {
 public:
    bool expired() const { return base::SteadyClock::now() >= deadline_; }

    Task<void> wait() {
        Timer timer(co_await asio::this_coro::executor, delay_);
        delay_ = std::min(delay_ * 2, std::chrono::milliseconds(2'000));
        co_await timer.async_wait(as_result);
    }

 private:
    std::chrono::steady_clock::time_point deadline_ = base::SteadyClock::now() + std::chrono::hours(1);
    std::chrono::milliseconds delay_{100};
};

}  // namespace

Task<store::StoreResult<store::WriteResult>> apply_write(store::Store& store, const FinalWrite& write) {
    return std::visit([&store](const auto& call) { return store.execute(call); }, write);
}

void log_stale_completion(proxy::ProcessContext& process, telemetry::Metrics::Route& route, const core::RecordId& id) {
    ++route.stale_completions;
    process.log.warn_throttled("late response",
                               "upstream response not recorded because its attempt no longer owns the idempotency key; "
                               "the request may have been executed twice; record " +
                                   process.log_ids.encode_record(id));
}

Task<void> Finalizer::retry_write(PendingWrite pending) {
    const auto* complete = std::get_if<store::Complete>(&pending.write);
    async::Reservation slot(pending_);
    async::Reservation memory(memory_bytes_);
    async::Reservation file(file_bytes_);
    const auto inline_bytes = complete != nullptr && complete->response ? complete->response->body.size() : 0;
    if (!slot.grow_to(1, max_pending_writes) || !memory.grow_to(inline_bytes, max_pending_memory) ||
        !file.grow_to(pending.body ? pending.body->bytes.size() : 0, max_pending_file_bytes)) {
        co_return process_.log.error(
            "too many pending store writes: the result of a request was not saved; the record's outcome will become "
            "unknown");
    }
    for (Backoff backoff; !backoff.expired();) {
        co_await backoff.wait();
        store::StoreResult<store::WriteResult> result = store::WriteResult::applied;
        if (pending.body) result = co_await flush_pending(store_, pending.claim.token, *pending.body);
        if (result && *result != store::WriteResult::stale) result = co_await apply_write(store_, pending.write);
        if (!result) continue;
        if (complete != nullptr && *result == store::WriteResult::stale)
            log_stale_completion(process_, pending.route, pending.claim.token.id);
        co_return;
    }
}

Task<void> Finalizer::retry_reschedule(store::Reschedule command) {
    async::Reservation slot(pending_);
    if (!slot.grow_to(1, max_pending_writes)) {
        co_return process_.log.error("too many pending store writes: cannot reschedule a stored request");
    }
    for (Backoff backoff; !backoff.expired();) {
        co_await backoff.wait();
        const auto result = co_await store_.execute(command);
        if (result) co_return;
    }
}

Task<void> Finalizer::retry_release(core::RecordId id, core::OwnerToken owner) {
    async::Reservation slot(pending_);
    if (!slot.grow_to(1, max_pending_writes)) co_return;
    const store::Release first_attempt{{id, owner, 1, 0, true}};
    const store::MarkUnknown takeover{{id, owner, 0}, "store error while claiming the key"};
    // A stalled database may apply the claim after the release, so the release is repeated.
    constexpr std::array delay_seconds{0, 2, 10};
    Timer timer(co_await asio::this_coro::executor);
    for (const int delay : delay_seconds) {
        timer.expires_after(std::chrono::seconds(delay));
        co_await draining_.wait(timer);
        for (Backoff backoff; !backoff.expired();) {
            co_await backoff.wait();
            auto result = co_await store_.execute(first_attempt);
            if (result && *result == store::WriteResult::stale) result = co_await store_.execute(takeover);
            if (result) break;
        }
        if (draining_.is_set()) co_return;
    }
}

}  // namespace oncegate::idempotency
