// A change of generation against claims, in every order of their steps (R56): two instances claim one key, and the
// first completes it, while the generations turn, are carried and emptied; and a connection may be lost at any step.
// The instances are the program's own (PgBatch); the database is pg_model's. Each state is looked at once.
#include <deque>
#include <unordered_set>

#include "store/postgres/batch.hpp"
#include "store/record_codec.hpp"
#include "support/catch.hpp"
#include "support/store/pg_model.hpp"
#include "support/store/pg_replies.hpp"

namespace oncegate::store::postgres_partitions_model_test {
namespace {

using core::State;
using test::ModelDatabase;
using test::ModelStatement;
using test::ModelTables;
using test::Omitted;
using Kind = ModelStatement::Kind;

constexpr auto now_ms = ModelDatabase::now_ms;

StatementCache& views() {
    static StatementCache made{SchemaOptions{}};
    return made;
}

RecordId key() {
    RecordId id{};
    id.fill(7);
    return id;
}

Claim claim_by(std::uint8_t owner) {
    Claim claim;
    claim.id = key();
    claim.owner.fill(owner);
    claim.take_over_unknown = true;
    return claim;
}

/// What each instance asks for: one batch after the other, each until it has an answer.
const std::vector<Batch>& script_of(std::size_t which) {
    static const std::vector<std::vector<Batch>> scripts = [] {
        Complete complete;
        complete.token = {key(), claim_by(1).owner, 0};
        complete.response = std::make_shared<const core::StoredResponse>();
        return std::vector<std::vector<Batch>>{{{claim_by(1)}, {complete}}, {{claim_by(2)}}};
    }();
    return scripts.at(which);
}

struct Instance {
    std::size_t which = 0;
    std::size_t step = 0;  ///< of its script
    std::shared_ptr<const PartitionSnapshot> view;
    std::optional<PgBatch> batch;
    const std::string* next = nullptr;  ///< the text that the batch sends next: what it does follows from that
    std::optional<ModelStatement> statement;
    bool has_claimed = false;
    bool has_completed = false;
    bool was_refused = false;  ///< the completion, though it has the key

    bool is_over() const { return step == script_of(which).size(); }
    std::string name() const;

    /// Puts the question of this step, for the first time or again.
    void ask();
    void learn(const PartitionSet& partitions);
    void hear(PgReply reply);
    /// False when it is told more than anybody can know.
    bool lose_connection();

 private:
    void find_scan_bound();
    void conclude();
};

std::string Instance::name() const {
    std::string name = std::to_string(step) + (has_claimed ? "c" : "") + (has_completed ? "d" : "");
    if (is_over()) return name;
    if (statement) return name + name_of(*statement) + "/" + std::to_string(view->partitions.number);
    return name + std::to_string(reinterpret_cast<std::uintptr_t>(next)) + (batch->wants_view() ? "v" : "") +
           std::to_string(view->partitions.number);
}

void Instance::ask() {
    statement.reset();
    batch.reset();
    if (is_over()) return;
    batch.emplace(script_of(which)[step], view);
    find_scan_bound();
}

void Instance::find_scan_bound() {
    auto copy = *batch;
    next = copy.next_round().at(0).sql;
}

void Instance::learn(const PartitionSet& partitions) {
    view = views().learn(partitions);
    batch->use(view);
    find_scan_bound();
}

void Instance::hear(PgReply reply) {
    statement.reset();
    batch->next_round();
    PgReplies replies;
    replies.known.push_back(std::move(reply));
    batch->take(replies);
    if (batch->has_work()) return find_scan_bound();
    conclude();
}

void Instance::conclude() {
    const auto result = batch->results().front();
    ++step;
    if (const auto* outcome = std::get_if<ClaimOutcome>(&result)) {
        has_claimed = std::holds_alternative<Claimed>(*outcome);
        if (!has_claimed) step = script_of(which).size();
    } else {
        has_completed = std::get<WriteResult>(result) == WriteResult::applied;
        was_refused = !has_completed;
    }
    ask();
}

bool Instance::lose_connection() {
    const StoreError lost{StoreError::Kind::unreachable, StoreError::Certainty::uncertain, "lost"};
    batch->next_round();
    PgReplies replies;
    replies.broken = lost;
    batch->take(replies);
    batch->give_up(lost);
    const auto result = batch->results().front();
    ask();
    return std::get<StoreError>(result).certainty == StoreError::Certainty::uncertain;
}

/// Who looks after the generations. When he is lost the next one knows nothing of what he has walked through.
struct Keeper {
    std::optional<ModelStatement> statement;
    std::optional<std::pair<PartitionId, std::int64_t>> walked;  ///< through this slot, when it held this generation
};

/// How a state came about.
struct Event {
    std::string what;
    std::shared_ptr<const Event> before;
};

struct World {
    ModelTables tables;
    std::array<Instance, 2> instances;
    Keeper maintenance;
    int losses_left = 1;  ///< connections that may yet be lost
    std::shared_ptr<const Event> last;

    std::string name() const;
    ModelDatabase::Others statements() const;
    /// What must never be; empty when all is well.
    std::string fault() const;
    std::string story() const;
};

std::string World::name() const {
    auto name = name_of(tables) + std::to_string(losses_left) + instances[0].name() + "|" + instances[1].name();
    if (maintenance.statement) name += name_of(*maintenance.statement);
    if (maintenance.walked) name += "walked " + std::to_string(maintenance.walked->second);
    return name;
}

ModelDatabase::Others World::statements() const {
    ModelDatabase::Others all;
    for (const auto* one : {&instances[0].statement, &instances[1].statement, &maintenance.statement})
        if (*one) all.push_back(&**one);
    return all;
}

std::string World::fault() const {
    std::vector<State> records;
    for (const auto& slot : tables)
        if (slot.row) records.push_back(slot.row->state);
    const auto& [one, other] = instances;
    if (records.size() > 1) return "two records of one key";
    if (one.has_claimed && other.has_claimed) return "both were told that the key is theirs";
    if ((one.has_claimed || other.has_claimed) && records.empty()) return "a claimed key has no record";
    if (one.was_refused) return "an owner cannot record its answer";
    if (one.has_completed && records != std::vector{State::completed}) return "a recorded answer is gone";
    return {};
}

std::string World::story() const {
    std::string text;
    for (const auto* event = last.get(); event != nullptr; event = event->before.get()) text.insert(0, event->what);
    return text;
}

/// Walks through all that can happen.
class Exploration {
 public:
    /// With so many slots; the generations turn until each was in use and the first one is so again.
    Exploration(Omitted omitted, std::size_t slots) : omitted_(omitted), slots_(slots), database_(omitted) {}

    /// The first story that ends in a fault; empty when there is none.
    std::string run(const std::optional<StoredRecord>& before) {
        World first;
        first.tables.resize(slots_);
        first.tables[0] = {1, before};
        for (std::size_t which = 0; which < 2; ++which) {
            auto& one = first.instances.at(which);
            one.which = which;
            one.view = views().learn(test::generations_in(first.tables));
            one.ask();
        }
        reach(std::move(first), "it begins");
        while (!open_.empty() && wrong_.empty()) {
            const auto world = std::move(open_.front());
            open_.pop_front();
            const auto before_these = reached_;
            for (std::size_t which = 0; which < 2; ++which) step_of_instance(world, which);
            step_of_keeper(world);
            const bool is_over = world.instances[0].is_over() && world.instances[1].is_over();
            const bool is_claimed = world.instances[0].has_claimed || world.instances[1].has_claimed;
            if (reached_ == before_these && !(is_over && is_claimed)) wrong_ = "nobody gets on" + world.story();
        }
        return wrong_;
    }
    std::size_t states() const { return known_.size(); }

 private:
    void reach(World world, const char* step) {
        ++reached_;
        if (!known_.insert(world.name()).second) return;
        world.last = std::make_shared<const Event>(
            Event{std::string("\n  ") + step + ": " + name_of(world.tables), std::move(world.last)});
        if (const auto fault = world.fault(); !fault.empty()) wrong_ = fault + world.story();
        open_.push_back(std::move(world));
    }

    void step_of_instance(const World& world, std::size_t which) {
        if (world.instances.at(which).is_over()) return;
        auto next = world;
        auto& one = next.instances.at(which);
        if (!one.statement && one.batch->wants_view()) {
            one.learn(test::generations_in(world.tables));
            reach(std::move(next), "an instance learns of the generations");
        } else if (!one.statement) {
            send(world, one);
            reach(std::move(next), "an instance asks");
        } else if (!one.statement->is_locked) {
            one.statement->is_locked = true;
            reach(std::move(next), "an instance has its locks");
        } else {
            const auto row = database_.commit(next.tables, *one.statement);
            auto unheard = next;
            one.hear(reply_of(row));
            reach(std::move(next), "an instance commits");
            lose(std::move(unheard), which, "an instance commits and does not hear of it");
            lose(world, which, "an instance is cut off");
        }
    }

    /// What reads alone sees one moment, and has its answer at once.
    void send(const World& world, Instance& one) const {
        const auto& texts = *one.view->statements;
        const auto& partitions = one.view->partitions;
        if (one.next == &texts.lookup || one.next == &texts.verify) return one.hear(found(world, one));
        if (one.next == &texts.drop_old_chunks) return one.hear(test::rows(0, {}));
        const auto* operation = &script_of(one.which)[one.step].front();
        auto kind = Kind::claim;
        auto where = partitions.current;
        for (const auto& [slot, here] : texts.slots) {
            if (one.next != &here.take && one.next != &here.complete) continue;
            kind = one.next == &here.take ? Kind::take : Kind::complete;
            where = slot;
        }
        one.statement = database_.begin(world.tables, kind, operation, partitions, where);
    }

    static PgReply found(const World& world, const Instance& one) {
        const auto number = test::generations_in(world.tables).number;
        auto slots = one.view->partitions.older;
        slots.push_back(one.view->partitions.current);
        test::PgRow found = {pg_int8(number)};
        for (const auto slot : slots) {
            const auto& row = world.tables.at(static_cast<std::size_t>(slot)).row;
            if (row) found = test::record_row(number, now_ms, slot, key(), *row);
        }
        if (one.next == &one.view->statements->verify && found.size() > 1)
            found = {found[record_column::number], found[record_column::slot],    found[record_column::id],
                     found[record_column::owner],  found[record_column::attempt], found[record_column::state]};
        return test::rows(record_column::body + 1, {found});
    }

    static PgReply reply_of(const std::optional<StoredRecord>& row) {
        if (!row) return test::rows(3, {});
        const auto id = key();
        return test::rows(3, {{{id.begin(), id.end()},
                               test::int4(static_cast<std::int32_t>(row->attempt)),
                               test::time_of(row->created_ms)}});
    }

    void lose(World world, std::size_t which, const char* step) {
        if (world.losses_left-- == 0) return;
        if (!world.instances.at(which).lose_connection()) wrong_ = "certain of what nobody knows" + world.story();
        reach(std::move(world), step);
    }

    /// When he turns the generations and which he empties is his own affair (next_maintenance_step): any time will do.
    void step_of_keeper(const World& world) {
        auto next = world;
        auto& maintenance = next.maintenance;
        if (world.maintenance.statement) {
            const auto& carried = *world.maintenance.statement;
            database_.commit(next.tables, carried);
            const auto number = world.tables.at(static_cast<std::size_t>(carried.slot)).number;
            if (carried.is_open) maintenance.walked = {carried.slot, number};
            maintenance.statement.reset();
            reach(std::move(next), "the keeper has carried");
        } else if (world.maintenance.walked) {
            const auto [slot, number] = *world.maintenance.walked;
            maintenance.walked.reset();
            if (ModelDatabase::empty(next.tables, world.statements(), slot, number))
                reach(std::move(next), "the keeper has emptied a slot");
        } else {
            return begin_upkeep(world);
        }
        if (world.losses_left == 0) return;
        auto without = world;
        without.maintenance = Keeper();
        --without.losses_left;
        reach(std::move(without), "the keeper is lost");
    }

    void begin_upkeep(const World& world) {
        const auto partitions = test::generations_in(world.tables);
        auto turned = world;
        if (partitions.number <= static_cast<std::int64_t>(slots_) && database_.turn(turned.tables, world.statements()))
            reach(std::move(turned), "the generations have turned");
        for (const auto slot : partitions.older) {
            auto next = world;
            if (omitted_ == Omitted::walk)
                next.maintenance.walked = {slot, world.tables.at(static_cast<std::size_t>(slot)).number};
            else
                next.maintenance.statement =
                    database_.begin(world.tables, Kind::move_live_rows, nullptr, partitions, slot);
            reach(std::move(next), "the keeper begins a walk");
        }
    }

    Omitted omitted_;
    std::size_t slots_;
    ModelDatabase database_;
    std::deque<World> open_;  ///< the shortest stories first
    std::unordered_set<std::string> known_;
    std::string wrong_;
    std::size_t reached_ = 0;
};

/// A record of another owner: unknown and of the same request, or long expired.
StoredRecord left_behind(State state, std::int64_t expires_ms) {
    StoredRecord row;
    row.state = state;
    row.owner.fill(9);
    row.fingerprint = encode_fingerprint(claim_by(1).fingerprint);
    row.created_ms = row.lease_until_ms = expires_ms - 3'600'000;
    row.expires_ms = row.remembered_ms = expires_ms;
    return row;
}

/// The fault that the first story with one ends in.
std::string fault_with(Omitted omitted, std::size_t slots, std::size_t& states) {
    const std::optional<StoredRecord> beginnings[] = {std::nullopt, left_behind(State::completed, now_ms - 1),
                                                      left_behind(State::unknown, now_ms + 1'800'000)};
    std::string fault;
    for (const auto& before : beginnings) {
        Exploration exploration(omitted, slots);
        if (fault.empty()) fault = exploration.run(before);
        states += exploration.states();
    }
    return fault;
}

TEST_CASE("in whatever order claims and a change of generation go a key has one record and one owner", "[R56][R57]") {
    std::size_t states = 0;
    CHECK(fault_with(Omitted::nothing, 2, states) == "");
    CHECK(states > 10'000);
}

/// By hand, for a change of the rules: half a minute.
TEST_CASE("so it is with two older generations", "[.long]") {
    std::size_t states = 0;
    CHECK(fault_with(Omitted::nothing, 3, states) == "");
    CHECK(states > 1'000'000);
}

TEST_CASE("without any one of its rules a change of generation breaks the promise", "[R56]") {
    const auto omitted =
        GENERATE(Omitted::share_lock, Omitted::young_snapshot, Omitted::number, Omitted::leaving, Omitted::walk);
    std::size_t states = 0;
    const auto fault = fault_with(omitted, 2, states);
    CHECK(fault != "");
}

}  // namespace
}  // namespace oncegate::store::postgres_partitions_model_test
