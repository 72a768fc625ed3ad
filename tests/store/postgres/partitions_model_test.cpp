// A model checker for claims that race with partition maintenance. Two instances claim one key and the first completes
// it, while partitions are rotated, scanned and truncated. A connection may be lost at any step. The instances run the
// production PgBatch against the database model in pg_model.hpp. The search visits each state once.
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

StatementCache& statement_cache() {
    static StatementCache cache{SchemaOptions{}};
    return cache;
}

RecordId key() {
    RecordId id{};
    id.fill(7);
    return id;
}

Claim make_claim(std::uint8_t owner) {
    Claim claim;
    claim.id = key();
    claim.owner.fill(owner);
    claim.take_over_unknown = true;
    return claim;
}

/// Returns the batches that an instance runs in order. It retries each batch until it has a result.
const std::vector<Batch>& script(std::size_t index) {
    static const std::vector<std::vector<Batch>> scripts = [] {
        Complete complete;
        complete.token = {key(), make_claim(1).owner, 0};
        complete.response = std::make_shared<const core::StoredResponse>();
        return std::vector<std::vector<Batch>>{{{make_claim(1)}, {complete}}, {{make_claim(2)}}};
    }();
    return scripts.at(index);
}

struct Instance {
    std::size_t index = 0;
    std::size_t step = 0;  ///< the position in the script
    std::shared_ptr<const PartitionSnapshot> snapshot;
    std::optional<PgBatch> batch;
    const std::string* next = nullptr;  ///< the SQL that the batch sends next, which identifies its state
    std::optional<ModelStatement> statement;
    bool has_claimed = false;
    bool has_completed = false;
    /// True if the store rejected this instance's completion as stale although its claim was valid, which is a bug.
    bool completion_was_stale = false;

    bool is_finished() const { return step == script(index).size(); }
    std::string name() const;

    /// Starts or restarts the batch for the current step.
    void start_batch();
    void refresh_snapshot(const PartitionSet& partitions);
    void handle_reply(PgReply reply);
    /// Simulates a lost connection. Returns false if the batch wrongly reports that its write was not applied.
    bool lose_connection();

 private:
    void peek_next_statement();
    void finish_batch();
};

std::string Instance::name() const {
    std::string name = std::to_string(step) + (has_claimed ? "c" : "") + (has_completed ? "d" : "");
    if (is_finished()) return name;
    if (statement) return name + describe(*statement) + "/" + std::to_string(snapshot->partitions.number);
    return name + std::to_string(reinterpret_cast<std::uintptr_t>(next)) + (batch->needs_snapshot() ? "v" : "") +
           std::to_string(snapshot->partitions.number);
}

void Instance::start_batch() {
    statement.reset();
    batch.reset();
    if (is_finished()) return;
    batch.emplace(script(index)[step], snapshot);
    peek_next_statement();
}

void Instance::peek_next_statement() {
    auto copy = *batch;
    next = copy.next_round().at(0).sql;
}

void Instance::refresh_snapshot(const PartitionSet& partitions) {
    snapshot = statement_cache().update(partitions);
    batch->set_snapshot(snapshot);
    peek_next_statement();
}

void Instance::handle_reply(PgReply reply) {
    statement.reset();
    batch->next_round();
    PgReplies replies;
    replies.received.push_back(std::move(reply));
    batch->handle_replies(replies);
    if (batch->has_work()) return peek_next_statement();
    finish_batch();
}

void Instance::finish_batch() {
    const auto result = batch->results().front();
    ++step;
    if (const auto* outcome = std::get_if<ClaimOutcome>(&result)) {
        has_claimed = std::holds_alternative<Claimed>(*outcome);
        if (!has_claimed) step = script(index).size();
    } else {
        has_completed = std::get<WriteResult>(result) == WriteResult::applied;
        completion_was_stale = !has_completed;
    }
    start_batch();
}

bool Instance::lose_connection() {
    const StoreError lost{StoreError::Kind::unreachable, StoreError::Certainty::uncertain, "lost"};
    batch->next_round();
    PgReplies replies;
    replies.connection_error = lost;
    batch->handle_replies(replies);
    batch->fail_remaining(lost);
    const auto result = batch->results().front();
    start_batch();
    return std::get<StoreError>(result).certainty == StoreError::Certainty::uncertain;
}

/// The state of the maintenance leader. If the leader crashes, its successor does not inherit the scan progress.
struct MaintenanceState {
    std::optional<ModelStatement> statement;
    std::optional<std::pair<PartitionId, std::int64_t>> scanned;  ///< a partition and its sequence number at the scan
};

/// One step in the trace that leads to a state.
struct Event {
    std::string description;
    std::shared_ptr<const Event> previous;
};

struct World {
    ModelTables tables;
    std::array<Instance, 2> instances;
    MaintenanceState maintenance;
    int losses_left = 1;  ///< how many more connections may be lost
    std::shared_ptr<const Event> last;

    std::string name() const;
    ModelDatabase::RunningStatements statements() const;
    /// Describes the violated invariant, or returns an empty string if there is none.
    std::string violation() const;
    std::string trace() const;
};

std::string World::name() const {
    auto name = describe(tables) + std::to_string(losses_left) + instances[0].name() + "|" + instances[1].name();
    if (maintenance.statement) name += describe(*maintenance.statement);
    if (maintenance.scanned) name += "scanned " + std::to_string(maintenance.scanned->second);
    return name;
}

ModelDatabase::RunningStatements World::statements() const {
    ModelDatabase::RunningStatements all;
    for (const auto* statement : {&instances[0].statement, &instances[1].statement, &maintenance.statement})
        if (*statement) all.push_back(&**statement);
    return all;
}

std::string World::violation() const {
    std::vector<State> records;
    for (const auto& partition : tables)
        if (partition.row) records.push_back(partition.row->state);
    const auto& [first, second] = instances;
    if (records.size() > 1) return "the key has two records";
    if (first.has_claimed && second.has_claimed) return "both instances claimed the key";
    if ((first.has_claimed || second.has_claimed) && records.empty()) return "a claimed key has no record";
    if (first.completion_was_stale) return "the owner cannot record its response";
    if (first.has_completed && records != std::vector{State::completed}) return "a recorded response was lost";
    return {};
}

std::string World::trace() const {
    std::string text;
    for (const auto* event = last.get(); event != nullptr; event = event->previous.get())
        text.insert(0, event->description);
    return text;
}

/// A breadth-first search of all reachable states.
class Exploration {
 public:
    /// The search rotates the partitions until each has been current and one has been reused.
    Exploration(Omitted omitted, std::size_t partition_count)
        : omitted_(omitted), partition_count_(partition_count), database_(omitted) {}

    /// Returns the first violation with its trace, or an empty string if there is none.
    std::string run(const std::optional<StoredRecord>& initial_record) {
        World first;
        first.tables.resize(partition_count_);
        first.tables[0] = {1, initial_record};
        for (std::size_t index = 0; index < 2; ++index) {
            auto& instance = first.instances.at(index);
            instance.index = index;
            instance.snapshot = statement_cache().update(test::partition_set(first.tables));
            instance.start_batch();
        }
        enqueue(std::move(first), "initial state");
        while (!queue_.empty() && violation_.empty()) {
            const auto world = std::move(queue_.front());
            queue_.pop_front();
            const auto previous_transitions = transitions_;
            for (std::size_t index = 0; index < 2; ++index) step_instance(world, index);
            step_maintenance(world);
            const bool is_finished = world.instances[0].is_finished() && world.instances[1].is_finished();
            const bool is_claimed = world.instances[0].has_claimed || world.instances[1].has_claimed;
            if (transitions_ == previous_transitions && !(is_finished && is_claimed))
                violation_ = "no further progress is possible" + world.trace();
        }
        return violation_;
    }
    std::size_t states() const { return visited_.size(); }

 private:
    void enqueue(World world, const char* step) {
        ++transitions_;
        if (!visited_.insert(world.name()).second) return;
        world.last = std::make_shared<const Event>(
            Event{std::string("\n  ") + step + ": " + describe(world.tables), std::move(world.last)});
        if (const auto violation = world.violation(); !violation.empty()) violation_ = violation + world.trace();
        queue_.push_back(std::move(world));
    }

    void step_instance(const World& world, std::size_t index) {
        if (world.instances.at(index).is_finished()) return;
        auto next = world;
        auto& instance = next.instances.at(index);
        if (!instance.statement && instance.batch->needs_snapshot()) {
            instance.refresh_snapshot(test::partition_set(world.tables));
            enqueue(std::move(next), "an instance refreshes its partition snapshot");
        } else if (!instance.statement) {
            send(world, instance);
            enqueue(std::move(next), "an instance sends a statement");
        } else if (!instance.statement->is_locked) {
            instance.statement->is_locked = true;
            enqueue(std::move(next), "an instance acquires its locks");
        } else {
            const auto row = database_.commit(next.tables, *instance.statement);
            auto reply_lost = next;
            instance.handle_reply(write_reply(row));
            enqueue(std::move(next), "an instance commits");
            disconnect(std::move(reply_lost), index, "an instance commits, but the reply is lost");
            disconnect(world, index, "an instance loses its connection");
        }
    }

    /// Starts the instance's next statement. A read uses a single snapshot, so it completes in the same step.
    void send(const World& world, Instance& instance) const {
        const auto& statements = *instance.snapshot->statements;
        const auto& partitions = instance.snapshot->partitions;
        if (instance.next == &statements.lookup || instance.next == &statements.verify)
            return instance.handle_reply(read_reply(world, instance));
        if (instance.next == &statements.drop_old_chunks) return instance.handle_reply(test::rows(0, {}));
        const auto* operation = &script(instance.index)[instance.step].front();
        auto kind = Kind::claim;
        auto target = partitions.current;
        for (const auto& [partition, partition_statements] : statements.by_partition) {
            if (instance.next != &partition_statements.reclaim && instance.next != &partition_statements.complete)
                continue;
            kind = instance.next == &partition_statements.reclaim ? Kind::reclaim : Kind::complete;
            target = partition;
        }
        instance.statement = database_.begin(world.tables, kind, operation, partitions, target);
    }

    static PgReply read_reply(const World& world, const Instance& instance) {
        const auto number = test::partition_set(world.tables).number;
        auto partitions = instance.snapshot->partitions.older;
        partitions.push_back(instance.snapshot->partitions.current);
        test::PgRow values = {pg_int8(number)};
        for (const auto partition : partitions) {
            const auto& row = world.tables.at(static_cast<std::size_t>(partition)).row;
            if (row) values = test::record_row(number, now_ms, partition, key(), *row);
        }
        if (instance.next == &instance.snapshot->statements->verify && values.size() > 1)
            values = {values[record_column::number], values[record_column::partition], values[record_column::id],
                      values[record_column::owner],  values[record_column::attempt],   values[record_column::state]};
        return test::rows(record_column::body + 1, {values});
    }

    static PgReply write_reply(const std::optional<StoredRecord>& row) {
        if (!row) return test::rows(3, {});
        const auto id = key();
        return test::rows(3, {{{id.begin(), id.end()},
                               test::int4(static_cast<std::int32_t>(row->attempt)),
                               test::timestamptz(row->created_ms)}});
    }

    void disconnect(World world, std::size_t index, const char* step) {
        if (world.losses_left-- == 0) return;
        if (!world.instances.at(index).lose_connection())
            violation_ = "an uncertain write was reported as not applied" + world.trace();
        enqueue(std::move(world), step);
    }

    /// Allows any maintenance step at any time, so that the result does not depend on next_maintenance_step().
    void step_maintenance(const World& world) {
        auto next = world;
        auto& maintenance = next.maintenance;
        if (world.maintenance.statement) {
            const auto& scan = *world.maintenance.statement;
            database_.commit(next.tables, scan);
            const auto number = world.tables.at(static_cast<std::size_t>(scan.partition)).number;
            if (scan.is_current) maintenance.scanned = {scan.partition, number};
            maintenance.statement.reset();
            enqueue(std::move(next), "maintenance moves the live rows");
        } else if (world.maintenance.scanned) {
            const auto [partition, number] = *world.maintenance.scanned;
            maintenance.scanned.reset();
            if (ModelDatabase::truncate(next.tables, world.statements(), partition, number))
                enqueue(std::move(next), "maintenance truncates a partition");
        } else {
            return begin_maintenance(world);
        }
        if (world.losses_left == 0) return;
        auto crashed = world;
        crashed.maintenance = MaintenanceState();
        --crashed.losses_left;
        enqueue(std::move(crashed), "the maintenance leader crashes");
    }

    void begin_maintenance(const World& world) {
        const auto partitions = test::partition_set(world.tables);
        auto rotated = world;
        if (partitions.number <= static_cast<std::int64_t>(partition_count_) &&
            database_.rotate(rotated.tables, world.statements()))
            enqueue(std::move(rotated), "maintenance rotates the partitions");
        for (const auto partition : partitions.older) {
            auto next = world;
            if (omitted_ == Omitted::scan)
                next.maintenance.scanned = {partition, world.tables.at(static_cast<std::size_t>(partition)).number};
            else
                next.maintenance.statement =
                    database_.begin(world.tables, Kind::move_live_rows, nullptr, partitions, partition);
            enqueue(std::move(next), "maintenance starts a scan");
        }
    }

    Omitted omitted_;
    std::size_t partition_count_;
    ModelDatabase database_;
    std::deque<World> queue_;  ///< ordered by trace length
    std::unordered_set<std::string> visited_;
    std::string violation_;
    std::size_t transitions_ = 0;
};

/// Returns a record of a third owner, with the same fingerprint as the claims.
StoredRecord existing_record(State state, std::int64_t expires_ms) {
    StoredRecord row;
    row.state = state;
    row.owner.fill(9);
    row.fingerprint = encode_fingerprint(make_claim(1).fingerprint);
    row.created_ms = row.lease_until_ms = expires_ms - 3'600'000;
    row.expires_ms = row.tombstone_until_ms = expires_ms;
    return row;
}

/// Searches from three initial states: no record, an expired record and an unknown record. Returns the first violation
/// and adds the number of visited states to `states`.
std::string find_violation(Omitted omitted, std::size_t partition_count, std::size_t& states) {
    const std::optional<StoredRecord> initial_records[] = {std::nullopt, existing_record(State::completed, now_ms - 1),
                                                           existing_record(State::unknown, now_ms + 1'800'000)};
    std::string violation;
    for (const auto& initial_record : initial_records) {
        Exploration exploration(omitted, partition_count);
        if (violation.empty()) violation = exploration.run(initial_record);
        states += exploration.states();
    }
    return violation;
}

TEST_CASE("a key has one record and one owner for every interleaving of claims and partition rotations", "[R56][R57]") {
    std::size_t states = 0;
    CHECK(find_violation(Omitted::none, 2, states) == "");
    CHECK(states > 10'000);
}

/// This test takes about 30 seconds. Run it manually after changing the partitioning rules.
TEST_CASE("the partition invariants also hold with three partitions", "[.long]") {
    std::size_t states = 0;
    CHECK(find_violation(Omitted::none, 3, states) == "");
    CHECK(states > 1'000'000);
}

TEST_CASE("disabling any partitioning rule violates an invariant", "[R56]") {
    const auto omitted = GENERATE(Omitted::share_lock, Omitted::snapshot_after_lock, Omitted::sequence_check,
                                  Omitted::move_on_update, Omitted::scan);
    std::size_t states = 0;
    const auto violation = find_violation(omitted, 2, states);
    CHECK(violation != "");
}

}  // namespace
}  // namespace oncegate::store::postgres_partitions_model_test
