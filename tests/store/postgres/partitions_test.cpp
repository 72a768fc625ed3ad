// Tests the maintenance planner: which partition is current, when to rotate, and which partition to truncate.

#include "store/postgres/maintenance_plan.hpp"
#include "store/postgres/sql/statements.hpp"
#include "support/catch.hpp"

namespace oncegate::store::postgres_partitions_test {
namespace {

using namespace std::chrono_literals;

constexpr std::int64_t hour_ms = 3'600'000;
constexpr std::size_t partition_count = 8;

/// Returns a sample of a partition whose records have a TTL of one day.
PartitionSample make_sample(std::int64_t number, std::int64_t age_ms, std::uint64_t alive, std::uint64_t dead) {
    PartitionSample sample;
    sample.number = number;
    sample.partition = static_cast<PartitionId>(number % 8);
    sample.age_ms = age_ms;
    sample.pages = 10;
    sample.ttl_ms = 24 * hour_ms;
    sample.sampled.completed = alive;
    sample.dead = dead;
    return sample;
}

bool is_rotation(const MaintenanceStep& step) { return std::holds_alternative<RotatePartitions>(step); }
bool is_idle(const MaintenanceStep& step) { return std::holds_alternative<std::monostate>(step); }

TEST_CASE("the partition with the highest sequence number is current, and free ones are omitted") {
    const auto partitions = make_partition_set({{0, 9}, {1, 0}, {2, 11}, {3, 10}});
    REQUIRE(partitions);
    CHECK(partitions->number == 11);
    CHECK(partitions->current == 2);
    CHECK(partitions->older == std::vector<PartitionId>{3, 0});
    CHECK(partitions->rotates());
    CHECK_FALSE(make_partition_set({}));
    CHECK_FALSE(make_partition_set({{0, 0}, {1, 0}}));
    CHECK_FALSE(make_partition_set({{0, 1}})->rotates());
}

TEST_CASE("partition rotation is due after a quarter of the record TTL") {
    CHECK(is_idle(next_maintenance_step({make_sample(1, 6 * hour_ms - 1, 100, 0)}, partition_count)));
    CHECK(is_rotation(next_maintenance_step({make_sample(1, 6 * hour_ms, 100, 0)}, partition_count)));
    CHECK(is_idle(
        next_maintenance_step({make_sample(1, 100 * hour_ms, 0, 0)}, partition_count)));  // the partition is empty
    CHECK(is_idle(next_maintenance_step({}, partition_count)));
}

TEST_CASE("partitions rotate at most once per second even with a very short TTL") {
    auto sample = make_sample(1, 999, 5, 5);
    sample.ttl_ms = 1000;
    CHECK(is_idle(next_maintenance_step({sample}, partition_count)));
    sample.age_ms = 1000;
    CHECK(is_rotation(next_maintenance_step({sample}, partition_count)));
}

TEST_CASE("a large partition rotates early if enough partitions are free") {
    auto large = make_sample(9, hour_ms, 1000, 0);
    large.pages = 2000 * sample_pages;  // 1,000 sampled rows extrapolate to two million
    std::vector<PartitionSample> samples = {large};
    CHECK(is_rotation(next_maintenance_step(samples, partition_count)));
    for (std::int64_t number = 8; samples.size() < partition_count - 3; --number)
        samples.push_back(make_sample(number, 2 * hour_ms, 9, 1));
    CHECK(is_rotation(next_maintenance_step(samples, partition_count)));
    samples.push_back(make_sample(1, 20 * hour_ms, 9, 1));
    CHECK(is_idle(next_maintenance_step(samples, partition_count)));
}

TEST_CASE("partition cleanup starts with the oldest partition that has at most 10% unexpired records") {
    const auto current = make_sample(9, hour_ms, 100, 0);
    CHECK(is_idle(next_maintenance_step({current, make_sample(8, 30 * hour_ms, 11, 89)}, partition_count)));
    const auto step = next_maintenance_step(
        {current, make_sample(8, 30 * hour_ms, 10, 90), make_sample(7, 36 * hour_ms, 0, 100)}, partition_count);
    REQUIRE(std::holds_alternative<ScanPartition>(step));
    CHECK(std::get<ScanPartition>(step).number == 7);
    CHECK(std::get<ScanPartition>(step).pages == 10);
    // The current partition is never scanned, even if all its records have expired.
    CHECK_FALSE(std::holds_alternative<ScanPartition>(
        next_maintenance_step({make_sample(9, hour_ms, 0, 100)}, partition_count)));
}

TEST_CASE("a half-expired partition is scanned for cleanup if no partition is free and rotation is overdue") {
    std::vector<PartitionSample> samples = {make_sample(8, 7 * hour_ms, 100, 0)};
    for (std::int64_t number = 7; number > 0; --number) samples.push_back(make_sample(number, 20 * hour_ms, 60, 40));
    CHECK(is_idle(next_maintenance_step(samples, partition_count)));
    samples.front().age_ms = 12 * hour_ms;
    // No partition is cleaned up yet, because 60% of the rows in each are unexpired and would have to be moved.
    CHECK(is_idle(next_maintenance_step(samples, partition_count)));
    samples[3] = make_sample(samples[3].number, 20 * hour_ms, 50, 50);
    const auto step = next_maintenance_step(samples, partition_count);
    REQUIRE(std::holds_alternative<ScanPartition>(step));
    CHECK(std::get<ScanPartition>(step).number == samples[3].number);
}

TEST_CASE("a few long-lived records do not prevent a partition from being scanned for cleanup") {
    // ttl_ms is the 90th percentile, so the five long-lived records do not affect it.
    auto older = make_sample(8, 40 * hour_ms, 5, 95);
    CHECK(std::holds_alternative<ScanPartition>(
        next_maintenance_step({make_sample(9, hour_ms, 100, 0), older}, partition_count)));
}

TEST_CASE("the partition sampling interval depends on the shortest TTL and is at most 30 seconds") {
    CHECK(sample_interval({}) == 30s);
    CHECK(sample_interval({make_sample(1, 0, 100, 0)}) == 30s);
    auto short_lived = make_sample(2, 0, 100, 0);
    short_lived.ttl_ms = 1600;
    CHECK(sample_interval({make_sample(1, 0, 100, 0), short_lived}) == 100ms);
}

TEST_CASE("record counts are estimated from samples, except that unfinished records are counted exactly") {
    auto large = make_sample(2, 0, 100, 7);
    large.pages = 10 * sample_pages;
    large.sampled.in_flight = 3;
    const auto counts = estimate_counts({large, make_sample(1, 0, 5, 0)}, PgOpenRecords{31, 2});
    CHECK(counts.completed == 1005);
    CHECK(counts.in_flight == 31);
    CHECK(counts.unknown == 2);
    CHECK(counts.tombstones == 0);
}

TEST_CASE("counting records is throttled to use 1% of the elapsed time") {
    CHECK(count_pause(30s) == 50min);
    CHECK(count_pause(1us) == 1ms);
}

}  // namespace
}  // namespace oncegate::store::postgres_partitions_test
