#pragma once
// An event that interrupts waiting coroutines, for example when graceful shutdown begins.

#include <list>

#include "async/task.hpp"

namespace oncegate::async {

/// A flag that coroutines can wait for. Once set, it stays set. It must be used on a single event loop and must outlive
/// pending wait() calls.
class Event {
 public:
    bool is_set() const { return is_set_; }

    void set() {
        is_set_ = true;
        for (auto* timer : timers_) timer->cancel();
    }

    /// Waits until the event is set, or until `timer` expires or is cancelled.
    Task<void> wait(Timer& timer) {
        if (is_set_) co_return;
        const Registration registration{timers_, timers_.insert(timers_.end(), &timer)};
        co_await timer.async_wait(as_result);
    }

 private:
    struct Registration {
        std::list<Timer*>& timers;
        std::list<Timer*>::iterator position;
        ~Registration() { timers.erase(position); }
    };

    std::list<Timer*> timers_;
    bool is_set_ = false;
};

}  // namespace oncegate::async
