#include "store/postgres/sql/partitions.hpp"

#include <algorithm>

namespace oncegate::store {

std::optional<PartitionSet> make_partition_set(std::vector<PartitionRow> rows) {
    PartitionSet found;
    found.slots = rows.size();
    std::sort(rows.begin(), rows.end(), [](const auto& left, const auto& right) { return left.number > right.number; });
    if (rows.empty() || rows.front().number <= 0) return std::nullopt;
    found.number = rows.front().number;
    found.current = rows.front().slot;
    for (auto row = rows.begin() + 1; row != rows.end() && row->number > 0; ++row) found.older.push_back(row->slot);
    return found;
}

}  // namespace oncegate::store
