#include "async/keyed_semaphore.hpp"

#include <algorithm>

namespace oncegate::async {

namespace {

/// A drain wakes nobody.
constexpr std::chrono::milliseconds queue_drain_poll{200};

}  // namespace

/// A place in the queue, left however the coroutine ends; what was granted and not taken up goes to the next.
class KeyedSemaphore::Waiting {
 public:
    Waiting(KeyedSemaphore& lanes, Entry lane)
        : lanes_(lanes), lane_(lane), at_(lane->second.waiting.emplace(lane->second.waiting.end(), lanes.executor_)) {}
    ~Waiting() {
        const bool left_over = at_->is_set() && !taken_up_;
        lane_->second.waiting.erase(at_);
        if (left_over) lanes_.leave(lane_);
    }
    Waiting(const Waiting&) = delete;
    Waiting& operator=(const Waiting&) = delete;

    Task<bool> granted() {
        while (!at_->is_set() && !lanes_.draining_) co_await at_->get_within(queue_drain_poll);
        taken_up_ = at_->is_set();
        co_return taken_up_;
    }

 private:
    KeyedSemaphore& lanes_;
    Entry lane_;
    std::list<async::OneShot<Granted>>::iterator at_;
    bool taken_up_ = false;
};

Task<std::optional<KeyedSemaphore::Place>> KeyedSemaphore::enter(std::string name, std::size_t places) {
    const auto lane = lanes_.try_emplace(std::move(name)).first;
    if (lane->second.taken < std::max<std::size_t>(places, 1)) {
        ++lane->second.taken;
        co_return Place(this, lane);
    }
    Waiting waiting(*this, lane);
    const bool granted = co_await waiting.granted();
    if (!granted) co_return std::nullopt;
    co_return Place(this, lane);
}

void KeyedSemaphore::leave(Entry lane) {
    auto& [taken, waiting] = lane->second;
    const auto next = std::find_if(waiting.begin(), waiting.end(), [](const auto& one) { return !one.is_set(); });
    if (next != waiting.end()) return next->set(Granted{});  // the place changes hands and stays taken
    if (--taken == 0 && waiting.empty()) lanes_.erase(lane);
}

}  // namespace oncegate::async
