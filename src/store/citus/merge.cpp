#include "store/citus/merge.hpp"

#include <algorithm>
#include <iterator>
#include <utility>

#include "store/postgres/client/short_id.hpp"

namespace oncegate::store {

ListDeadLetters::Output merge_partitions(const ListDeadLetters& command, std::vector<ListDeadLetters::Output> lists) {
    ListDeadLetters::Output all;
    for (auto& list : lists) std::ranges::move(list, std::back_inserter(all));
    std::ranges::sort(all, {}, [](const DeliveryStatus& status) { return masked_id(status.id); });
    if (all.size() > command.limit) all.resize(command.limit);
    return all;
}

FindEarlierRequest::Output merge_partitions(const FindEarlierRequest&, std::vector<FindEarlierRequest::Output> found) {
    std::erase(found, std::nullopt);
    if (found.empty()) return std::nullopt;
    return std::ranges::min(found, {},
                            [](const auto& status) { return std::pair(status->dead_lettered, status->created_ms); });
}

CountRecords::Output merge_partitions(const CountRecords&, std::vector<CountRecords::Output> counts) {
    RecordCounts total;
    for (const auto& part : counts) {
        if (!part) return std::nullopt;
        total.in_flight += part->in_flight;
        total.unknown += part->unknown;
        total.with_receipts += part->with_receipts;
        total.completed += part->completed;
        total.not_replayable += part->not_replayable;
        total.tombstones += part->tombstones;
        total.queued += part->queued;
        total.oldest_queued_age = std::max(total.oldest_queued_age, part->oldest_queued_age);
        total.dead_letters += part->dead_letters;
        total.is_approximate = total.is_approximate || part->is_approximate;
        total.has_timed_out = total.has_timed_out || part->has_timed_out;
    }
    return total;
}

PublishedCounts merge_partitions(const ReadCounts&, std::vector<PublishedCounts> parts) {
    auto total = parts.front();
    std::vector<CountRecords::Output> counts;
    for (const auto& part : parts) {
        if (!part.error.empty()) return part;
        counts.push_back(part.counts);
        total.age = std::max(total.age, part.age);
        total.lease = std::min(total.lease, part.lease);
    }
    total.counts = merge_partitions(CountRecords(), std::move(counts));
    return total;
}

}  // namespace oncegate::store
