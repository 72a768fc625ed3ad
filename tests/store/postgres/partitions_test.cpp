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
PgSlotSurvey generation(std::int64_t number, std::int64_t age_ms, std::uint64_t alive, std::uint64_t dead) {
    PgSlotSurvey survey;
    survey.number = number;
    survey.slot = static_cast<PgSlot>(number % 8);
    survey.age_ms = age_ms;
    survey.pages = 10;
    survey.life_ms = 24 * hour_ms;
    survey.drawn.completed = alive;
    survey.dead = dead;
    return survey;
}

bool turns(const PgUpkeepStep& step) { return std::holds_alternative<PgTurn>(step); }
bool rests(const PgUpkeepStep& step) { return std::holds_alternative<std::monostate>(step); }

TEST_CASE("the greatest number is the current generation's and empty slots are left out") {
    const auto found = generations_of({{0, 9}, {1, 0}, {2, 11}, {3, 10}});
    REQUIRE(found);
    CHECK(found->number == 11);
    CHECK(found->current == 2);
    CHECK(found->older == std::vector<PgSlot>{3, 0});
    CHECK(found->turns());
    CHECK_FALSE(generations_of({}));
    CHECK_FALSE(generations_of({{0, 0}, {1, 0}}));
    CHECK_FALSE(generations_of({{0, 1}})->turns());
}

TEST_CASE("a generation takes a quarter of its records' life") {
    CHECK(rests(next_upkeep({generation(1, 6 * hour_ms - 1, 100, 0)}, slots)));
    CHECK(turns(next_upkeep({generation(1, 6 * hour_ms, 100, 0)}, slots)));
    CHECK(rests(next_upkeep({generation(1, 100 * hour_ms, 0, 0)}, slots)));  // nothing is in it
    CHECK(rests(next_upkeep({}, slots)));
}

TEST_CASE("records of a second's life do not make the generations turn all the time") {
    auto survey = generation(1, 999, 5, 5);
    survey.life_ms = 1000;
    CHECK(rests(next_upkeep({survey}, slots)));
    survey.age_ms = 1000;
    CHECK(turns(next_upkeep({survey}, slots)));
}

TEST_CASE("a large generation turns before its time while there are slots to spare") {
    auto large = generation(9, hour_ms, 1000, 0);
    large.pages = 2000 * survey_pages;  // a thousand drawn rows stand for two million
    std::vector<PgSlotSurvey> surveys = {large};
    CHECK(turns(next_upkeep(surveys, slots)));
    for (std::int64_t number = 8; surveys.size() < slots - 3; --number)
        surveys.push_back(generation(number, 2 * hour_ms, 9, 1));
    CHECK(turns(next_upkeep(surveys, slots)));
    surveys.push_back(generation(1, 20 * hour_ms, 9, 1));
    CHECK(rests(next_upkeep(surveys, slots)));
}

TEST_CASE("an older generation is emptied when a tenth of it is left and the oldest first") {
    const auto current = generation(9, hour_ms, 100, 0);
    CHECK(rests(next_upkeep({current, generation(8, 30 * hour_ms, 11, 89)}, slots)));
    const auto step =
        next_upkeep({current, generation(8, 30 * hour_ms, 10, 90), generation(7, 36 * hour_ms, 0, 100)}, slots);
    REQUIRE(std::holds_alternative<PgWalk>(step));
    CHECK(std::get<PgWalk>(step).number == 7);
    CHECK(std::get<PgWalk>(step).pages == 10);
    // The current one is never emptied, whatever lies in it.
    CHECK_FALSE(std::holds_alternative<PgWalk>(next_upkeep({generation(9, hour_ms, 0, 100)}, slots)));
}

TEST_CASE("when no slot is free the generation goes on and in need the emptiest gives way") {
    std::vector<PgSlotSurvey> surveys = {generation(8, 7 * hour_ms, 100, 0)};
    for (std::int64_t number = 7; number > 0; --number) surveys.push_back(generation(number, 20 * hour_ms, 60, 40));
    CHECK(rests(next_upkeep(surveys, slots)));
    surveys.front().age_ms = 12 * hour_ms;
    CHECK(rests(next_upkeep(surveys, slots)));  // more than half would have to be carried
    surveys[3] = generation(surveys[3].number, 20 * hour_ms, 50, 50);
    const auto step = next_upkeep(surveys, slots);
    REQUIRE(std::holds_alternative<PgWalk>(step));
    CHECK(std::get<PgWalk>(step).number == surveys[3].number);
}

TEST_CASE("an outlier of ten years neither holds its generation nor slows the turns") {
    // Nine in ten live a day: life_ms says so, whatever the tenth does.
    auto older = generation(8, 40 * hour_ms, 5, 95);
    CHECK(std::holds_alternative<PgWalk>(next_upkeep({generation(9, hour_ms, 100, 0), older}, slots)));
}

TEST_CASE("surveys pause by the shortest life and half a minute at most") {
    CHECK(survey_pause({}) == 30s);
    CHECK(survey_pause({generation(1, 0, 100, 0)}) == 30s);
    auto brief = generation(2, 0, 100, 0);
    brief.life_ms = 1600;
    CHECK(survey_pause({generation(1, 0, 100, 0), brief}) == 100ms);
}

TEST_CASE("the census scales what was drawn and says what was counted as it is") {
    auto large = generation(2, 0, 100, 7);
    large.pages = 10 * survey_pages;
    large.drawn.in_flight = 3;
    const auto census = census_of({large, generation(1, 0, 5, 0)}, PgOpenRecords{31, 2});
    CHECK(census.completed == 1005);
    CHECK(census.in_flight == 31);
    CHECK(census.unknown == 2);
    CHECK(census.tombstones == 0);
}

TEST_CASE("counting takes a hundredth of the time at the most") {
    CHECK(count_pause(30s) == 50min);
    CHECK(count_pause(1us) == 1ms);
}

}  // namespace
}  // namespace oncegate::store::postgres_partitions_test
