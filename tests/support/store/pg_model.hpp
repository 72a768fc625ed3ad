#pragma once
// A model of the database behind one key: what a snapshot sees, whom a lock keeps out, and what each statement that
// changes records does, as pg_sql_*.cpp and the migrations say it. It decides by the real rules of transitions. Each
// rule of the generations can be left out, to see what it is for.

#include <optional>
#include <string>
#include <vector>

#include "store/postgres/sql/partitions.hpp"
#include "store/transitions.hpp"

namespace oncegate::test {

/// A rule that is not kept.
enum class Omitted {
    nothing,
    share_lock,      ///< claims hold the table of generations against a turn
    young_snapshot,  ///< they look after they have their locks
    number,          ///< they do nothing when the generations have moved on
    leaving,         ///< what changes in an older generation leaves it
    walk,            ///< what is alive is carried before a slot is emptied
};

struct ModelSlot {
    std::int64_t number = 0;                 ///< of its generation; 0: empty
    std::optional<store::StoredRecord> row;  ///< the key's, if it lies here
};

/// What is committed, by slot.
using ModelTables = std::vector<ModelSlot>;

store::PartitionSet generations_in(const ModelTables& tables);

/// A statement under way, which is a transaction: it has its snapshot and its locks, and then it commits. What it has
/// changed before only makes others wait, who go on as if they had come after the commit; so the two are one step.
struct ModelStatement {
    enum class Kind { claim, take, complete, move_live_rows };

    Kind kind;
    const store::Operation* operation;  ///< none for `carry`
    store::PartitionSet made_for;       ///< those that its text and its number name
    store::PartitionId slot;            ///< where the record is that it changes; for a claim the current one

    bool is_open = false;    ///< its snapshot says that the generations are still those
    bool is_there = false;   ///< and that the key has a record where the statement looks for one
    bool is_locked = false;  ///< it holds the tables that it names

    bool uses(store::PartitionId which) const;
};

/// A text that is the same for equal values, and differs for others.
std::string name_of(const ModelTables& tables);
std::string name_of(const ModelStatement& statement);

class ModelDatabase {
 public:
    static constexpr std::int64_t now_ms = 1'800'000'000'000;
    using Row = std::optional<store::StoredRecord>;
    using Others = std::vector<const ModelStatement*>;

    explicit ModelDatabase(Omitted omitted) : omitted_(omitted) {}

    ModelStatement begin(const ModelTables& tables, ModelStatement::Kind kind, const store::Operation* operation,
                         const store::PartitionSet& made_for, store::PartitionId slot) const;
    /// The record as the statement leaves it; none when it changes nothing.
    Row commit(ModelTables& tables, const ModelStatement& statement) const;

    /// turn_generation() and empty_generation(), which have their tables alone; false while others have them.
    bool turn(ModelTables& tables, const Others& others) const;
    static bool empty(ModelTables& tables, const Others& others, store::PartitionId slot, std::int64_t number);

 private:
    Omitted omitted_;
};

}  // namespace oncegate::test
