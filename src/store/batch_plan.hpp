#pragma once
// Selects the queued operations for the next batch. A batch has at most one operation per record, and operations on the
// same record stay in queue order across batches.

#include <algorithm>
#include <cstddef>
#include <deque>
#include <memory>
#include <unordered_set>
#include <vector>

#include "store/operation.hpp"

namespace oncegate::store {

using RecordIdSet = std::unordered_set<RecordId, core::RecordIdHash>;

/// The size limits of a batch. The first operation is always accepted, even if it exceeds `bytes`.
struct BatchBounds {
    std::size_t operations = 128;
    std::size_t bytes = 4U << 20;
};

/// Removes the next batch from `queue` and returns it in queue order. Only the first operation for each ID is selected.
/// IDs in `busy` are skipped, because another batch is still processing them. `Item` must have the members `id` and
/// `bytes`.
template <class Item>
std::vector<std::shared_ptr<Item>> take_batch(std::deque<std::shared_ptr<Item>>& queue, const RecordIdSet& busy,
                                              const BatchBounds& bounds) {
    std::vector<std::shared_ptr<Item>> batch;
    RecordIdSet selected;
    std::size_t bytes = 0;
    auto skipped_end = queue.begin();
    auto next = queue.begin();
    selected.reserve(std::min(bounds.operations, queue.size()));
    for (; next != queue.end() && batch.size() < bounds.operations; ++next) {
        const auto& id = (*next)->id;
        const bool fits = batch.empty() || bytes + (*next)->bytes <= bounds.bytes;
        if (!fits) break;
        if (busy.contains(id) || !selected.insert(id).second) {
            if (skipped_end != next) *skipped_end = std::move(*next);
            ++skipped_end;
            continue;
        }
        bytes += (*next)->bytes;
        batch.push_back(std::move(*next));
    }
    queue.erase(skipped_end, next);
    return batch;
}

}  // namespace oncegate::store
