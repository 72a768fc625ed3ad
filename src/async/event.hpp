#pragma once
// A signal that interrupts waits, such as the start of a drain.

#include <list>

#include "async/task.hpp"

namespace oncegate::async {

/// Once set, an event stays set. It belongs to one event loop and must outlive its waits.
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
