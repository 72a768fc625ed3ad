#pragma once
// A queue in which clients take turns, so that the backlog of one client does not delay the others.

#include <list>
#include <unordered_map>

#include "async/budget.hpp"

namespace oncegate::async {

/// Returns the items of each client in the order of their arrival, and alternates between clients. Not thread-safe.
template <class T>
class FairQueue {
    struct Line {
        ClientId client;
        std::list<T> items;
    };
    using Lines = std::list<Line>;

 public:
    /// Identifies an item until it is removed.
    struct Position {
        typename Lines::iterator line;
        typename std::list<T>::iterator item;
    };

    std::size_t size() const { return size_; }
    bool empty() const { return size_ == 0; }
    /// Returns the number of items of `client`.
    std::size_t size(ClientId client) const {
        const auto found = by_client_.find(client);
        return found == by_client_.end() ? 0 : found->second->items.size();
    }

    Position push(ClientId client, T item) {
        auto found = by_client_.find(client);
        if (found == by_client_.end())
            found = by_client_.emplace(client, lines_.insert(lines_.end(), Line{client, {}})).first;
        auto& items = found->second->items;
        const auto position = items.insert(items.end(), std::move(item));
        ++size_;
        return {found->second, position};
    }

    /// Removes and returns the next item. The queue must not be empty.
    T pop() {
        const auto line = lines_.begin();
        T item = std::move(line->items.front());
        lines_.splice(lines_.end(), lines_, line);
        erase({line, line->items.begin()});
        return item;
    }

    void erase(Position position) {
        --size_;
        position.line->items.erase(position.item);
        if (!position.line->items.empty()) return;
        by_client_.erase(position.line->client);
        lines_.erase(position.line);
    }

 private:
    Lines lines_;  ///< The next client is first.
    std::unordered_map<ClientId, typename Lines::iterator> by_client_;
    std::size_t size_ = 0;
};

}  // namespace oncegate::async
