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

double share_alive(const PgSlotSurvey& survey) {
    return survey.rows() == 0 ? 0 : static_cast<double>(survey.alive()) / static_cast<double>(survey.rows());
}

PgWalk walk_through(const PgSlotSurvey& survey) { return PgWalk{survey.slot, survey.number, survey.pages}; }

}  // namespace

std::uint64_t PgSlotSurvey::alive() const {
    return drawn.in_flight + drawn.unknown + drawn.completed + drawn.not_replayable;
}

std::uint64_t PgSlotSurvey::rows() const { return alive() + drawn.tombstones + dead; }

double PgSlotSurvey::scale() const {
    return std::max(1.0, static_cast<double>(pages) / static_cast<double>(survey_pages));
}

PgUpkeepStep next_upkeep(const std::vector<PgSlotSurvey>& surveys, std::size_t slots) {
    if (surveys.empty()) return std::monostate{};
    auto by_age = surveys;
    std::sort(by_age.begin(), by_age.end(),
              [](const auto& left, const auto& right) { return left.number < right.number; });
    const auto current = by_age.back();
    by_age.pop_back();
    for (const auto& older : by_age)
        if (share_alive(older) <= share_carried) return walk_through(older);

    const auto free = slots - surveys.size();
    const auto due_ms = std::max(turn_pause_ms, current.life_ms / generations_in_a_life);
    const bool is_due = current.rows() > 0 && current.age_ms >= due_ms;
    const bool is_large = static_cast<double>(current.rows()) * current.scale() >= records_max;
    if ((is_due && free > 0) || (is_large && free >= slots_kept_free && current.age_ms >= turn_pause_ms))
        return PgTurn{};

    const bool is_overdue = is_due && free == 0 && current.age_ms >= 2 * due_ms;
    if (!is_overdue || by_age.empty()) return std::monostate{};
    const auto emptiest = std::min_element(by_age.begin(), by_age.end(), [](const auto& left, const auto& right) {
        return share_alive(left) < share_alive(right);
    });
    if (share_alive(*emptiest) > share_carried_in_need) return std::monostate{};
    return walk_through(*emptiest);
}

milliseconds survey_pause(const std::vector<PgSlotSurvey>& surveys) {
    constexpr milliseconds longest{30'000};
    auto pause = longest;
    for (const auto& survey : surveys)
        if (survey.rows() > 0) pause = std::min(pause, milliseconds(survey.life_ms / (4 * generations_in_a_life)));
    return pause;
}

RecordCounts census_of(const std::vector<PgSlotSurvey>& surveys, const PgOpenRecords& open) {
    RecordCounts census;
    census.in_flight = open.in_flight;
    census.unknown = open.unknown;
    for (const auto& survey : surveys) {
        const auto estimate = [&](std::uint64_t drawn) {
            return static_cast<std::uint64_t>(std::llround(static_cast<double>(drawn) * survey.scale()));
        };
        census.completed += estimate(survey.drawn.completed);
        census.not_replayable += estimate(survey.drawn.not_replayable);
        census.tombstones += estimate(survey.drawn.tombstones);
    }
    return census;
}

milliseconds count_pause(std::chrono::nanoseconds took) {
    constexpr int times = 100;
    return std::chrono::ceil<milliseconds>(took * times);
}

}  // namespace oncegate::store
