#pragma once
// Queues by name, each with so many places at its head: who comes first goes first. They keep the requests that the
// proxy sends by itself from taking an upstream's connections from clients, and the messages about one thing in a row.

#include <atomic>
#include <cstddef>
#include <list>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "async/one_shot.hpp"
#include "async/task.hpp"

namespace oncegate::async {

/// Not thread-safe. Must outlive its places and the waits under way.
class KeyedSemaphore {
    struct Granted {};
    struct Lane {
        std::size_t taken = 0;
        std::list<async::OneShot<Granted>> waiting{};
    };
    using Entry = std::map<std::string, Lane>::iterator;

 public:
    /// Once `draining`, nobody is let in who has to wait.
    KeyedSemaphore(Executor executor, const std::atomic<bool>& draining)
        : executor_(std::move(executor)), draining_(draining) {}

    /// At the head of a lane; the next one follows when this goes.
    class Place {
     public:
        Place(Place&& other) noexcept : lanes_(std::exchange(other.lanes_, nullptr)), lane_(other.lane_) {}
        Place& operator=(Place&&) = delete;
        ~Place() {
            if (lanes_ != nullptr) lanes_->leave(lane_);
        }

     private:
        friend class KeyedSemaphore;
        Place(KeyedSemaphore* lanes, Entry lane) : lanes_(lanes), lane_(lane) {}
        KeyedSemaphore* lanes_;
        Entry lane_;
    };

    /// Waits for one of the `places` of the lane `name`. Nothing: the drain began first.
    Task<std::optional<Place>> enter(std::string name, std::size_t places);

    /// How many lanes are in use.
    std::size_t size() const { return lanes_.size(); }

 private:
    class Waiting;
    void leave(Entry lane);

    Executor executor_;
    const std::atomic<bool>& draining_;
    std::map<std::string, Lane> lanes_;
};

}  // namespace oncegate::async
