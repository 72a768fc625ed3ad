#include "async/keyed_semaphore.hpp"

namespace oncegate::async {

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
