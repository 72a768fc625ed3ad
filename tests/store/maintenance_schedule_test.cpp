#include "store/maintenance_schedule.hpp"

#include "support/catch.hpp"

namespace oncegate::store::maintenance_schedule_test {

using namespace std::chrono_literals;

TEST_CASE("an instance does the leader's work only if it is overdue, and after its own delay") {
    const MaintenanceSchedule::TimePoint now{1h};
    MaintenanceSchedule schedule{.counted_at = now, .lease_ends = now + 1min, .stagger = 3s};
    SECTION("the counts become stale") {
        schedule.stagger = GENERATE(0s, MaintenanceSchedule::max_stagger);
        CHECK(schedule.due_at() > now + MaintenanceSchedule::max_count_interval);
        CHECK(schedule.due_at() < now + 15s);  // The documented age of the gauges.
    }
    SECTION("the lease ends") {
        schedule.lease_ends = now + 1s;
        CHECK(schedule.due_at() == now + 4s);
    }
    SECTION("both happened during an outage") {
        schedule.unavailable_at = now + 1h;
        CHECK(schedule.due_at() == now + 1h + 3s);
    }
    SECTION("the last attempt failed") {
        schedule.tried_at = now + 1h;
        CHECK(schedule.due_at() == now + 1h + 13s);
    }
}

}  // namespace oncegate::store::maintenance_schedule_test
