#include "store/postgres/maintenance_plan.hpp"

#include <algorithm>
#include <cmath>

#include "store/postgres/sql/statements.hpp"

namespace oncegate::store {
namespace {

/// A partition receives new records for a quarter of their TTL. Live records then span four or five partitions, which
/// is the number of indexes that a claim searches, and at most a quarter of the stored rows are expired.
constexpr std::int64_t partitions_per_ttl = 4;

/// The minimum time between rotations, regardless of the TTL. Each rotation briefly blocks claims.
constexpr std::int64_t rotation_interval_min_ms = 1000;

/// The number of records in the current partition at which a new partition is started. Up to this size, an index of
/// random keys stays cached and each page is updated many times between checkpoints. In a larger index, nearly every
/// insert writes a full page to the WAL.
constexpr double records_max = 2e6;

/// A partition that reaches records_max is replaced early only if at least this many partitions are free. This keeps
/// some free partitions for the regular rotations, which are triggered by age.
constexpr std::size_t reserved_partitions = 3;

/// An older partition is truncated when at most this fraction of its records is unexpired. The fraction is low because
/// those records must first be moved to the current partition, and each move costs about as much as a claim.
constexpr double live_fraction_max = 0.1;

/// When a new partition is overdue but none is free, the partition with the smallest fraction of unexpired records is
/// emptied if that fraction is at most this value. The normal limit is live_fraction_max.
constexpr double live_fraction_max_when_full = 0.5;

double live_fraction(const PartitionSample& sample) {
    return sample.rows() == 0 ? 0 : static_cast<double>(sample.alive()) / static_cast<double>(sample.rows());
}

ScanPartition make_scan(const PartitionSample& sample) {
    return ScanPartition{sample.partition, sample.number, sample.pages};
}

}  // namespace

std::uint64_t PartitionSample::alive() const {
    return sampled.in_flight + sampled.unknown + sampled.completed + sampled.not_replayable;
}

std::uint64_t PartitionSample::rows() const { return alive() + sampled.tombstones + dead; }

double PartitionSample::scale() const {
    return std::max(1.0, static_cast<double>(pages) / static_cast<double>(sample_pages));
}

MaintenanceStep next_maintenance_step(const std::vector<PartitionSample>& samples, std::size_t partition_count) {
    if (samples.empty()) return std::monostate{};
    auto by_age = samples;
    std::sort(by_age.begin(), by_age.end(),
              [](const auto& left, const auto& right) { return left.number < right.number; });
    const auto current = by_age.back();
    by_age.pop_back();
    for (const auto& older : by_age)
        if (live_fraction(older) <= live_fraction_max) return make_scan(older);

    const auto free = partition_count - samples.size();
    const auto due_ms = std::max(rotation_interval_min_ms, current.ttl_ms / partitions_per_ttl);
    const bool is_due = current.rows() > 0 && current.age_ms >= due_ms;
    const bool is_large = static_cast<double>(current.rows()) * current.scale() >= records_max;
    if ((is_due && free > 0) || (is_large && free >= reserved_partitions && current.age_ms >= rotation_interval_min_ms))
        return RotatePartitions{};

    const bool is_overdue = is_due && free == 0 && current.age_ms >= 2 * due_ms;
    if (!is_overdue || by_age.empty()) return std::monostate{};
    const auto emptiest = std::min_element(by_age.begin(), by_age.end(), [](const auto& left, const auto& right) {
        return live_fraction(left) < live_fraction(right);
    });
    if (live_fraction(*emptiest) > live_fraction_max_when_full) return std::monostate{};
    return make_scan(*emptiest);
}

milliseconds sample_interval(const std::vector<PartitionSample>& samples) {
    constexpr milliseconds interval_max{30'000};
    auto interval = interval_max;
    for (const auto& sample : samples)
        if (sample.rows() > 0) interval = std::min(interval, milliseconds(sample.ttl_ms / (4 * partitions_per_ttl)));
    return interval;
}

RecordCounts estimate_counts(const std::vector<PartitionSample>& samples, const PgOpenRecords& open) {
    RecordCounts counts;
    counts.in_flight = open.in_flight;
    counts.unknown = open.unknown;
    for (const auto& sample : samples) {
        const auto estimate = [&](std::uint64_t sampled) {
            return static_cast<std::uint64_t>(std::llround(static_cast<double>(sampled) * sample.scale()));
        };
        counts.completed += estimate(sample.sampled.completed);
        counts.not_replayable += estimate(sample.sampled.not_replayable);
        counts.tombstones += estimate(sample.sampled.tombstones);
    }
    return counts;
}

milliseconds count_pause(std::chrono::nanoseconds elapsed) {
    constexpr int factor = 100;
    return std::chrono::ceil<milliseconds>(elapsed * factor);
}

}  // namespace oncegate::store
