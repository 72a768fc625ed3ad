#include "store/postgres/maintenance_plan.hpp"

#include <algorithm>
#include <cmath>

#include "store/postgres/sql/statements.hpp"

namespace oncegate::store {
namespace {

/// A generation takes a quarter of its records' life: then four or five hold what is alive, a claim looks into that
/// many indexes, and a quarter at most of what lies on the disk is dead.
constexpr std::int64_t generations_in_a_life = 4;

/// Not more often than this, whatever the records' life: a turn makes claims wait for each other once.
constexpr std::int64_t turn_pause_ms = 1000;

/// An index of this many random keys is still cached and written over and over between two checkpoints; a greater one
/// costs a whole page of WAL a key.
constexpr double records_max = 2e6;

/// Slots that turning by size leaves for turning by time.
constexpr std::size_t slots_kept_free = 3;

/// A generation is emptied when this share of it is left. Carrying a record costs about what claiming it did.
constexpr double share_carried = 0.1;

/// The same when no slot is free and the next turn is overdue.
constexpr double share_carried_in_need = 0.5;

double share_alive(const PartitionSample& sample) {
    return sample.rows() == 0 ? 0 : static_cast<double>(sample.alive()) / static_cast<double>(sample.rows());
}

ScanPartition walk_through(const PartitionSample& sample) {
    return ScanPartition{sample.slot, sample.number, sample.pages};
}

}  // namespace

std::uint64_t PartitionSample::alive() const {
    return sampled.in_flight + sampled.unknown + sampled.completed + sampled.not_replayable;
}

std::uint64_t PartitionSample::rows() const { return alive() + sampled.tombstones + dead; }

double PartitionSample::scale() const {
    return std::max(1.0, static_cast<double>(pages) / static_cast<double>(sample_pages));
}

MaintenanceStep next_maintenance_step(const std::vector<PartitionSample>& samples, std::size_t slots) {
    if (samples.empty()) return std::monostate{};
    auto by_age = samples;
    std::sort(by_age.begin(), by_age.end(),
              [](const auto& left, const auto& right) { return left.number < right.number; });
    const auto current = by_age.back();
    by_age.pop_back();
    for (const auto& older : by_age)
        if (share_alive(older) <= share_carried) return walk_through(older);

    const auto free = slots - samples.size();
    const auto due_ms = std::max(turn_pause_ms, current.life_ms / generations_in_a_life);
    const bool is_due = current.rows() > 0 && current.age_ms >= due_ms;
    const bool is_large = static_cast<double>(current.rows()) * current.scale() >= records_max;
    if ((is_due && free > 0) || (is_large && free >= slots_kept_free && current.age_ms >= turn_pause_ms))
        return RotatePartitions{};

    const bool is_overdue = is_due && free == 0 && current.age_ms >= 2 * due_ms;
    if (!is_overdue || by_age.empty()) return std::monostate{};
    const auto emptiest = std::min_element(by_age.begin(), by_age.end(), [](const auto& left, const auto& right) {
        return share_alive(left) < share_alive(right);
    });
    if (share_alive(*emptiest) > share_carried_in_need) return std::monostate{};
    return walk_through(*emptiest);
}

milliseconds sample_interval(const std::vector<PartitionSample>& samples) {
    constexpr milliseconds longest{30'000};
    auto pause = longest;
    for (const auto& sample : samples)
        if (sample.rows() > 0) pause = std::min(pause, milliseconds(sample.life_ms / (4 * generations_in_a_life)));
    return pause;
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

milliseconds count_pause(std::chrono::nanoseconds took) {
    constexpr int times = 100;
    return std::chrono::ceil<milliseconds>(took * times);
}

}  // namespace oncegate::store
