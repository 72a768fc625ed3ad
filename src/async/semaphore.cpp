#include "async/semaphore.hpp"

#include <algorithm>

namespace oncegate::async {

/// A queued acquire() call.
/// If the waiting coroutine is cancelled after a permit was granted, destroying `permit` passes it to the next waiter.
struct Semaphore::Waiter {
    Waiter(Semaphore& owner, ClientId client)
        : queue(owner.queue_), permit(owner.executor_), position(queue.push(client, this)) {}
    ~Waiter() {
        if (!permit.is_set()) queue.erase(position);
    }

    FairQueue<Waiter*>& queue;
    OneShot<Permit> permit;
    FairQueue<Waiter*>::Position position;
};

Semaphore::Preemption::Preemption(Semaphore& semaphore)
    : signal(semaphore.executor_),
      semaphore_(semaphore),
      position_(semaphore.preemptible_.insert(semaphore.preemptible_.end(), this)) {
    semaphore_.preempt();
}

Semaphore::Preemption::~Preemption() {
    semaphore_.preemptible_.erase(position_);
    semaphore_.preempt();  // This holder may have received a signal after it had already released its permit.
}

Semaphore::Semaphore(Executor executor, std::size_t capacity)
    : executor_(std::move(executor)), capacity_(std::max<std::size_t>(capacity, 1)) {}

Semaphore::Permit Semaphore::try_acquire() {
    if (in_use_ >= capacity_) return nullptr;
    ++in_use_;
    return Permit(this);
}

Task<Semaphore::Permit> Semaphore::acquire(std::chrono::milliseconds timeout, Event* interrupt, ClientId client) {
    constexpr std::size_t max_waiters = 4096;
    if (in_use_ < capacity_ || queue_.size(client) >= max_waiters) co_return try_acquire();
    Waiter waiter(*this, client);
    preempt();
    auto permit = co_await waiter.permit.get_within(timeout, interrupt);
    co_return std::move(permit).value_or(nullptr);
}

void Semaphore::preempt() {
    std::for_each_n(preemptible_.begin(), std::min(preemptible_.size(), queue_.size()),
                    [](Preemption* holder) { holder->signal.set(true); });
}

void Semaphore::release() {
    if (queue_.empty()) {
        --in_use_;
        return;
    }
    queue_.pop()->permit.set(Permit(this));
}

Task<std::optional<KeyedSemaphore::Permit>> KeyedSemaphore::acquire(std::string key, std::size_t capacity) {
    const auto entry = semaphores_.try_emplace({std::move(key), capacity}).first;
    Permit result{entry->second.lock(), nullptr};
    if (!result.semaphore) {
        auto destroy = [this, entry](Semaphore* unused) {
            semaphores_.erase(entry);
            std::default_delete<Semaphore>()(unused);
        };
        result.semaphore.reset(std::make_unique<Semaphore>(executor_, capacity).release(), destroy);
        entry->second = result.semaphore;
    }
    result.permit = co_await result.semaphore->acquire(std::chrono::hours(24), &interrupt_);
    if (!result.permit) co_return std::nullopt;
    co_return std::move(result);
}

}  // namespace oncegate::async
