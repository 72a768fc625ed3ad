#include "store/postgres/sql/partitions.hpp"

#include <algorithm>

namespace oncegate::store {

std::optional<PartitionSet> make_partition_set(std::vector<PartitionRow> rows) {
    PartitionSet result;
    result.count = rows.size();
    std::sort(rows.begin(), rows.end(), [](const auto& left, const auto& right) { return left.number > right.number; });
    if (rows.empty() || rows.front().number <= 0) return std::nullopt;
    result.number = rows.front().number;
    result.current = rows.front().partition;
    for (auto row = rows.begin() + 1; row != rows.end() && row->number > 0; ++row)
        result.older.push_back(row->partition);
    return result;
}

}  // namespace oncegate::store
