#include "async/keyed_semaphore.hpp"

namespace oncegate::async {

Task<std::optional<KeyedSemaphore::Permit>> KeyedSemaphore::acquire(std::string key, std::size_t capacity) {
    const auto entry = semaphores_.try_emplace({std::move(key), capacity}).first;
    Permit held{entry->second.lock(), nullptr};
    if (!held.semaphore) {
        auto destroy = [this, entry](Semaphore* unused) {
            semaphores_.erase(entry);
            std::default_delete<Semaphore>()(unused);
        };
        held.semaphore.reset(std::make_unique<Semaphore>(executor_, capacity).release(), destroy);
        entry->second = held.semaphore;
    }
    held.permit = co_await held.semaphore->acquire(std::chrono::hours(24), &interrupt_);
    if (!held.permit) co_return std::nullopt;
    co_return std::move(held);
}

}  // namespace oncegate::async
