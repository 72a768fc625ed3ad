// Which generation is the current one, when it turns and which older one is emptied.

#include "store/postgres/maintenance_plan.hpp"
#include "store/postgres/sql/statements.hpp"
#include "support/catch.hpp"

namespace oncegate::store::postgres_partitions_test {
namespace {

using namespace std::chrono_literals;

constexpr std::int64_t hour_ms = 3'600'000;
constexpr std::size_t slots = 8;

/// A generation of records that live a day.
PartitionSample generation(std::int64_t number, std::int64_t age_ms, std::uint64_t alive, std::uint64_t dead) {
    PartitionSample sample;
    sample.number = number;
    sample.slot = static_cast<PartitionId>(number % 8);
    sample.age_ms = age_ms;
    sample.pages = 10;
    sample.life_ms = 24 * hour_ms;
    sample.sampled.completed = alive;
    sample.dead = dead;
    return sample;
}

bool turns(const MaintenanceStep& step) { return std::holds_alternative<RotatePartitions>(step); }
bool rests(const MaintenanceStep& step) { return std::holds_alternative<std::monostate>(step); }

TEST_CASE("the greatest number is the current generation's and empty slots are left out") {
    const auto found = make_partition_set({{0, 9}, {1, 0}, {2, 11}, {3, 10}});
    REQUIRE(found);
    CHECK(found->number == 11);
    CHECK(found->current == 2);
    CHECK(found->older == std::vector<PartitionId>{3, 0});
    CHECK(found->rotates());
    CHECK_FALSE(make_partition_set({}));
    CHECK_FALSE(make_partition_set({{0, 0}, {1, 0}}));
    CHECK_FALSE(make_partition_set({{0, 1}})->rotates());
}

TEST_CASE("a generation takes a quarter of its records' life") {
    CHECK(rests(next_maintenance_step({generation(1, 6 * hour_ms - 1, 100, 0)}, slots)));
    CHECK(turns(next_maintenance_step({generation(1, 6 * hour_ms, 100, 0)}, slots)));
    CHECK(rests(next_maintenance_step({generation(1, 100 * hour_ms, 0, 0)}, slots)));  // nothing is in it
    CHECK(rests(next_maintenance_step({}, slots)));
}

TEST_CASE("records of a second's life do not make the generations turn all the time") {
    auto sample = generation(1, 999, 5, 5);
    sample.life_ms = 1000;
    CHECK(rests(next_maintenance_step({sample}, slots)));
    sample.age_ms = 1000;
    CHECK(turns(next_maintenance_step({sample}, slots)));
}

TEST_CASE("a large generation turns before its time while there are slots to spare") {
    auto large = generation(9, hour_ms, 1000, 0);
    large.pages = 2000 * sample_pages;  // a thousand drawn rows stand for two million
    std::vector<PartitionSample> samples = {large};
    CHECK(turns(next_maintenance_step(samples, slots)));
    for (std::int64_t number = 8; samples.size() < slots - 3; --number)
        samples.push_back(generation(number, 2 * hour_ms, 9, 1));
    CHECK(turns(next_maintenance_step(samples, slots)));
    samples.push_back(generation(1, 20 * hour_ms, 9, 1));
    CHECK(rests(next_maintenance_step(samples, slots)));
}

TEST_CASE("an older generation is emptied when a tenth of it is left and the oldest first") {
    const auto current = generation(9, hour_ms, 100, 0);
    CHECK(rests(next_maintenance_step({current, generation(8, 30 * hour_ms, 11, 89)}, slots)));
    const auto step = next_maintenance_step(
        {current, generation(8, 30 * hour_ms, 10, 90), generation(7, 36 * hour_ms, 0, 100)}, slots);
    REQUIRE(std::holds_alternative<ScanPartition>(step));
    CHECK(std::get<ScanPartition>(step).number == 7);
    CHECK(std::get<ScanPartition>(step).pages == 10);
    // The current one is never emptied, whatever lies in it.
    CHECK_FALSE(std::holds_alternative<ScanPartition>(next_maintenance_step({generation(9, hour_ms, 0, 100)}, slots)));
}

TEST_CASE("when no slot is free the generation goes on and in need the emptiest gives way") {
    std::vector<PartitionSample> samples = {generation(8, 7 * hour_ms, 100, 0)};
    for (std::int64_t number = 7; number > 0; --number) samples.push_back(generation(number, 20 * hour_ms, 60, 40));
    CHECK(rests(next_maintenance_step(samples, slots)));
    samples.front().age_ms = 12 * hour_ms;
    CHECK(rests(next_maintenance_step(samples, slots)));  // more than half would have to be carried
    samples[3] = generation(samples[3].number, 20 * hour_ms, 50, 50);
    const auto step = next_maintenance_step(samples, slots);
    REQUIRE(std::holds_alternative<ScanPartition>(step));
    CHECK(std::get<ScanPartition>(step).number == samples[3].number);
}

TEST_CASE("an outlier of ten years neither holds its generation nor slows the turns") {
    // Nine in ten live a day: life_ms says so, whatever the tenth does.
    auto older = generation(8, 40 * hour_ms, 5, 95);
    CHECK(std::holds_alternative<ScanPartition>(next_maintenance_step({generation(9, hour_ms, 100, 0), older}, slots)));
}

TEST_CASE("surveys pause by the shortest life and half a minute at most") {
    CHECK(sample_interval({}) == 30s);
    CHECK(sample_interval({generation(1, 0, 100, 0)}) == 30s);
    auto brief = generation(2, 0, 100, 0);
    brief.life_ms = 1600;
    CHECK(sample_interval({generation(1, 0, 100, 0), brief}) == 100ms);
}

TEST_CASE("the census scales what was drawn and says what was counted as it is") {
    auto large = generation(2, 0, 100, 7);
    large.pages = 10 * sample_pages;
    large.sampled.in_flight = 3;
    const auto counts = estimate_counts({large, generation(1, 0, 5, 0)}, PgOpenRecords{31, 2});
    CHECK(counts.completed == 1005);
    CHECK(counts.in_flight == 31);
    CHECK(counts.unknown == 2);
    CHECK(counts.tombstones == 0);
}

TEST_CASE("counting takes a hundredth of the time at the most") {
    CHECK(count_pause(30s) == 50min);
    CHECK(count_pause(1us) == 1ms);
}

}  // namespace
}  // namespace oncegate::store::postgres_partitions_test
