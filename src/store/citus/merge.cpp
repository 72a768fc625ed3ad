#include "store/citus/merge.hpp"

#include <algorithm>
#include <iterator>
#include <tuple>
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

FindAdjacentRequests::Output merge_partitions(const FindAdjacentRequests& command,
                                              std::vector<FindAdjacentRequests::Output> lists) {
    FindAdjacentRequests::Output all;
    for (auto& list : lists) std::ranges::move(list, std::back_inserter(all));
    std::ranges::sort(all, {},
                      [](const auto& each) { return std::tie(each.sequence, each.is_dead_letter, each.created_ms); });
    const auto later_arrivals =
        std::ranges::unique(all, {}, [](const auto& each) { return std::tie(each.sequence, each.is_dead_letter); });
    all.erase(later_arrivals.begin(), later_arrivals.end());
    if (command.direction == FindAdjacentRequests::Direction::earlier) std::ranges::reverse(all);
    // Beyond the limit, a partition may have omitted the first request of a key that another one has returned.
    const auto with_own_key = std::ranges::count(all, command.sequence, &core::FirstMessage::sequence);
    all.resize(std::min(all.size(), static_cast<std::size_t>(with_own_key) + command.limit));
    return all;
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
