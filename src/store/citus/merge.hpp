#pragma once
// Combines the outputs of one command on all partitions into the output that a single server would return. Each vector
// has one element for each partition, and is not empty.

#include <vector>

#include "store/command.hpp"

namespace oncegate::store {

ListDeadLetters::Output merge_partitions(const ListDeadLetters& command, std::vector<ListDeadLetters::Output> lists);
FindAdjacentRequests::Output merge_partitions(const FindAdjacentRequests& command,
                                              std::vector<FindAdjacentRequests::Output> lists);
CountRecords::Output merge_partitions(const CountRecords&, std::vector<CountRecords::Output> counts);
PublishedCounts merge_partitions(const ReadCounts&, std::vector<PublishedCounts> parts);
/// Defined in postgres/listing.cpp, which owns the format of the cursor.
ListRecords::Page merge_partitions(const ListRecords& command, std::vector<ListRecords::Page> pages);

}  // namespace oncegate::store
