#pragma once
// The container behind each bounded cache. Its users add their own locks and rules for expiry.

#include <boost/multi_index/hashed_index.hpp>
#include <boost/multi_index/member.hpp>
#include <boost/multi_index/ordered_index.hpp>
#include <boost/multi_index/sequenced_index.hpp>
#include <boost/multi_index_container.hpp>
#include <cstddef>
#include <type_traits>
#include <utility>

namespace oncegate::base {

/// A map that evicts the entry that was inserted or touched least recently. Each entry has a weight, such as its size
/// in bytes. Without `Hash`, the keys are in a tree, whose cost does not depend on their values. Not thread-safe.
template <class Key, class Value, class Hash = void>
class LruCache {
 public:
    struct Entry {
        Key key;
        mutable Value value;  ///< Mutable, so that it can be moved out of the container.
        std::size_t weight = 1;
    };

    /// Returns the entry of `key`, or null. It is valid until it is removed. This does not count as a use.
    const Entry* find(const Key& key) const {
        const auto found = entries_.find(key);
        return found == entries_.end() ? nullptr : &*found;
    }

    /// Makes `entry` the last to be evicted.
    void touch(const Entry& entry) { order().relocate(order().end(), order().iterator_to(entry)); }

    /// Adds or replaces an entry, and then evicts entries until the total weight is at most `max_weight`. It passes
    /// each evicted value to `on_evicted`.
    template <class OnEvicted = void (*)(Value&&)>
    void insert(Entry entry, std::size_t max_weight, OnEvicted on_evicted = [](Value&&) {}) {
        erase(entry.key);
        order().push_back(std::move(entry));
        weight_ += order().back().weight;
        while (weight_ > max_weight) on_evicted(evict());
    }

    /// Removes `entry`, and returns its value.
    Value remove(const Entry& entry) {
        auto value = std::move(entry.value);
        weight_ -= entry.weight;
        entries_.erase(entries_.iterator_to(entry));
        return value;
    }

    /// Removes the entry of `key`, if there is one.
    void erase(const Key& key) {
        if (const auto* entry = find(key)) remove(*entry);
    }

    /// Removes the least recently used entry, and returns its value. The cache must not be empty.
    Value evict() { return remove(order().front()); }

    std::size_t size() const { return entries_.size(); }
    std::size_t weight() const { return weight_; }

 private:
    using ByKey = boost::multi_index::member<Entry, Key, &Entry::key>;
    using Index = std::conditional_t<std::is_void_v<Hash>, boost::multi_index::ordered_unique<ByKey>,
                                     boost::multi_index::hashed_unique<ByKey, Hash>>;

    auto& order() { return entries_.template get<1>(); }

    boost::multi_index_container<Entry, boost::multi_index::indexed_by<Index, boost::multi_index::sequenced<>>>
        entries_;
    std::size_t weight_ = 0;
};

}  // namespace oncegate::base
