#include "store/postgres/maintenance.hpp"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <random>
#include <utility>

#include "store/backend.hpp"
#include "store/postgres/sql/rows.hpp"

namespace oncegate::store {
namespace {

using std::chrono::steady_clock;

/// A step is to take about so long: claims that meet its rows wait for it, and longer steps gain nothing.
constexpr milliseconds step_at_least{20};
constexpr milliseconds step_at_most{100};
constexpr std::int64_t step_pages_max = 4096;

/// Between two tries to have a table alone.
constexpr std::int64_t lock_pause_first_ms = 1'000;
constexpr std::int64_t lock_pause_longest_ms = 300'000;

std::string unique_name() {
    std::array<char, 256> host{};
    ::gethostname(host.data(), host.size() - 1);
    return std::string(host.data()) + ":" + std::to_string(::getpid()) + ":" + std::to_string(std::random_device()());
}

/// How many pages the next step reads when one of so many took so long.
std::int64_t next_step_pages(std::int64_t pages, steady_clock::duration took) {
    if (took < step_at_least) return std::min(pages * 2, step_pages_max);
    if (took > step_at_most) return std::max<std::int64_t>(pages / 2, 1);
    return pages;
}

/// None when the slot is empty by now.
void read_survey(const PgResult& rows, std::vector<PgSlotSurvey>& surveys) {
    for (int row = 0; row < PQntuples(rows.get()); ++row) {
        const auto number = [&](int column) { return read_pg_number(rows, row, column); };
        const auto count = [&](int column) { return static_cast<std::uint64_t>(number(column)); };
        PgSlotSurvey survey;
        survey.number = number(survey_column::number);
        survey.slot = static_cast<PgSlot>(number(survey_column::slot));
        survey.age_ms = number(survey_column::age_ms);
        survey.pages = number(survey_column::pages);
        survey.life_ms = number(survey_column::life_ms);
        survey.drawn.in_flight = count(survey_column::in_flight);
        survey.drawn.unknown = count(survey_column::unknown);
        survey.drawn.completed = count(survey_column::completed);
        survey.drawn.not_replayable = count(survey_column::not_replayable);
        survey.drawn.tombstones = count(survey_column::tombstones);
        survey.dead = count(survey_column::dead);
        surveys.push_back(survey);
    }
}

Reaped nothing(bool more = false) {
    Reaped reaped;
    reaped.more = more;
    return reaped;
}

bool says_yes(const PgReply& reply) { return PQntuples(reply.rows.get()) > 0 && read_pg_bool(reply.rows, 0, 0); }

}  // namespace

PgKeeper::PgKeeper() : name_(unique_name()) {}

Task<StoreResult<Reaped>> PgKeeper::step(PgAsking& database, std::shared_ptr<const PgView> view) {
    std::optional<State> state;
    {
        const std::lock_guard lock(mutex_);
        state = std::exchange(state_, std::nullopt);
    }
    if (!state) co_return nothing();
    auto reaped = co_await take_step(database, *view, *state);
    if (reaped) reaped->census = state->census;
    const std::lock_guard lock(mutex_);
    state_ = std::move(state);
    co_return reaped;
}

Task<StoreResult<Reaped>> PgKeeper::take_step(PgAsking& database, const PgView& view, State& state) {
    auto query = query_of(view.statements->become_keeper, {PgValue::text(name_)});
    const auto kept = co_await database.ask(std::move(query));
    if (!kept) co_return kept.error();
    if (PQntuples(kept->rows.get()) == 0) {
        state = State();  // another instance is at it, and has been for a while
        co_return nothing();
    }
    const auto now_ms = read_pg_ms(kept->rows, 0, 0);
    if (state.count) co_return co_await count_on(database, view, state, now_ms);
    if (state.walk && now_ms >= state.lock_at_ms) co_return co_await walk_on(database, view, state, now_ms);
    const auto pieces = co_await database.ask(plain_query(view.statements->reap_pieces));
    if (!pieces) co_return pieces.error();
    if (read_pg_number(pieces->rows, 0, 0) >= static_cast<std::int64_t>(reap_chunks_max)) co_return nothing(true);
    if (now_ms < state.survey_at_ms) co_return nothing();
    co_return co_await survey(database, view, state, now_ms);
}

Task<StoreResult<Reaped>> PgKeeper::survey(PgAsking& database, const PgView& view, State& state, std::int64_t now_ms) {
    std::vector<PgSlotSurvey> surveys;
    for (const auto& [slot, statements] : view.statements->slots) {
        const auto reply = co_await database.ask(plain_query(statements.survey));
        if (!reply) co_return reply.error();
        read_survey(reply->rows, surveys);
    }
    if (state.open) state.census = census_of(surveys, *state.open);
    // A walk that waits for its locks goes on when it has them; until then there is nothing to do but to count.
    const auto next = state.walk ? PgUpkeepStep() : next_upkeep(surveys, view.generations.slots);
    if (const auto* walk = std::get_if<PgWalk>(&next)) {
        // Another instance may have turned the generations since this view was taken; the walk begins with a fresh one.
        const auto fresh = co_await database.look();
        if (!fresh) co_return fresh.error();
        state.walk = Walk{*walk};
        co_return nothing(true);
    }
    const bool turns = std::holds_alternative<PgTurn>(next);
    if (turns && now_ms >= state.lock_at_ms) {
        auto query = plain_query(view.statements->turn, {view.generations.number});
        co_return co_await change_generations(database, std::move(query), state, now_ms);
    }
    if (!turns) state.survey_at_ms = now_ms + survey_pause(surveys).count();
    if (now_ms < state.count_at_ms) co_return nothing();
    std::sort(surveys.begin(), surveys.end(),
              [](const auto& left, const auto& right) { return left.number < right.number; });
    Count count;
    count.slots = std::move(surveys);
    state.count = std::move(count);
    co_return nothing(true);
}

Task<StoreResult<Reaped>> PgKeeper::count_on(PgAsking& database, const PgView& view, State& state,
                                             std::int64_t now_ms) {
    auto& count = *state.count;
    const auto begun = steady_clock::now();
    while (count.next_slot < count.slots.size()) {
        if (steady_clock::now() - begun >= step_at_least) co_return nothing(true);
        const auto& of = count.slots[count.next_slot];
        const auto slot = view.statements->slots.find(of.slot);
        if (slot == view.statements->slots.end() || count.next_page >= of.pages) {
            ++count.next_slot;
            count.next_page = 0;
            continue;
        }
        const auto end = std::min(of.pages, count.next_page + count.step_pages);
        const auto asked = steady_clock::now();
        auto query = plain_query(slot->second.count_open, {count.next_page, end});
        const auto reply = co_await database.ask(std::move(query));
        const auto took = steady_clock::now() - asked;
        count.spent += took;
        if (!reply) {
            // A page that cannot be read must not keep the generations from turning.
            if (count.step_pages == 1) end_count(state, now_ms);
            count.step_pages = 1;
            co_return reply.error();
        }
        const auto unknown = static_cast<std::uint64_t>(read_pg_number(reply->rows, 0, open_column::unknown));
        count.found.unknown += unknown;
        count.found.in_flight +=
            static_cast<std::uint64_t>(read_pg_number(reply->rows, 0, open_column::open)) - unknown;
        count.step_pages = next_step_pages(count.step_pages, took);
        count.next_page = end;
    }
    state.open = count.found;
    state.census = census_of(count.slots, count.found);
    end_count(state, now_ms);
    co_return nothing(true);  // something may have fallen due meanwhile
}

void PgKeeper::end_count(State& state, std::int64_t now_ms) {
    state.count_at_ms = now_ms + count_pause(state.count->spent).count();
    state.count.reset();
}

Task<StoreResult<Reaped>> PgKeeper::walk_on(PgAsking& database, const PgView& view, State& state, std::int64_t now_ms) {
    auto& walk = *state.walk;
    const auto slot = view.statements->slots.find(walk.of.slot);
    const bool is_still_older = slot != view.statements->slots.end() && walk.of.slot != view.generations.current;
    if (!is_still_older) {
        state.walk.reset();
        co_return nothing(true);
    }
    if (walk.next_page >= walk.of.pages) {
        auto query = plain_query(view.statements->empty, {walk.of.slot, walk.of.number});
        auto emptied = co_await change_generations(database, std::move(query), state, now_ms);
        if (emptied && state.lock_pause_ms == 0) {
            state.walk.reset();
            state.survey_at_ms = 0;
        }
        co_return emptied;
    }
    const auto end = std::min(walk.of.pages, walk.next_page + walk.step_pages);
    const auto begun = steady_clock::now();
    auto query = plain_query(slot->second.carry, {view.generations.number, walk.next_page, end});
    const auto reply = co_await database.ask(std::move(query));
    if (!reply) {
        walk.step_pages = 1;
        co_return reply.error();
    }
    const auto took = steady_clock::now() - begun;
    if (!read_pg_bool(reply->rows, 0, carry_column::done)) {
        const auto fresh = co_await database.look();
        if (!fresh) co_return fresh.error();
        co_return nothing(true);
    }
    walk.step_pages = next_step_pages(walk.step_pages, took);
    walk.next_page = end;
    auto reaped = nothing(true);
    reaped.records = static_cast<std::size_t>(read_pg_number(reply->rows, 0, carry_column::gone));
    co_return reaped;
}

/// Somebody may hold the tables for long (a backup). Whoever comes meanwhile waits behind us, so we wait but shortly,
/// and each time we do so in vain the pause before the next try is twice as long. A walk stays as it is: nothing comes
/// to life behind it.
Task<StoreResult<Reaped>> PgKeeper::change_generations(PgAsking& database, PgQuery query, State& state,
                                                       std::int64_t now_ms) {
    const auto changed = co_await database.ask(std::move(query));
    if (!changed && changed.error().kind == StoreError::Kind::timeout) {
        state.lock_pause_ms = std::min(std::max(2 * state.lock_pause_ms, lock_pause_first_ms), lock_pause_longest_ms);
        state.lock_at_ms = now_ms + state.lock_pause_ms;
        co_return nothing();
    }
    if (!changed) co_return changed.error();
    state.lock_pause_ms = 0;
    const auto fresh = co_await database.look();
    if (!fresh) co_return fresh.error();
    co_return nothing(says_yes(*changed));
}

}  // namespace oncegate::store
