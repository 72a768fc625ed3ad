#include "support/store/pg_model.hpp"

#include <algorithm>

#include "store/record_codec.hpp"

namespace oncegate::test {
namespace {

using QueryKind = ModelStatement::Kind;
using Row = ModelDatabase::Row;
constexpr auto now_ms = ModelDatabase::now_ms;

template <class Tables>
auto& partition_at(Tables& tables, store::PartitionId partition) {
    return tables.at(static_cast<std::size_t>(partition));
}

Row apply_claim(const Row& row, const store::Claim& claim) {
    const auto fingerprint = store::encode_fingerprint(claim.fingerprint);
    const auto decision = decide_claim(row ? &*row : nullptr, claim, fingerprint, now_ms);
    if (decision == store::ClaimDecision::existing || decision == store::ClaimDecision::repeat) return std::nullopt;
    return begin_attempt(row ? &*row : nullptr, decision, claim, fingerprint, now_ms);
}

Row apply_complete(store::StoredRecord row, const store::Complete& complete) {
    if (transition_for(complete, &row) != store::Transition::write) return std::nullopt;
    row.state = core::State::completed;
    return row;
}

/// Returns the row that the statement writes, or nullopt if it writes nothing.
Row apply_statement(const Row& row, const ModelStatement& statement) {
    if (statement.kind == QueryKind::claim) {
        if (row || statement.has_record) return std::nullopt;
        return apply_claim(row, std::get<store::Claim>(*statement.operation));
    }
    // As in PostgreSQL at READ COMMITTED, a statement finds only a row that is visible in its snapshot, but evaluates
    // its WHERE conditions against the latest committed version of that row.
    if (!row || !statement.has_record) return std::nullopt;
    if (statement.kind == QueryKind::reclaim) return apply_claim(row, std::get<store::Claim>(*statement.operation));
    if (statement.kind == QueryKind::complete)
        return apply_complete(*row, std::get<store::Complete>(*statement.operation));
    return effective_state(*row, now_ms) ? row : std::nullopt;
}

std::string describe(const Row& row) {
    if (!row) return "-";
    return "owner " + std::to_string(row->owner[0]) + " attempt " + std::to_string(row->attempt) + " state " +
           std::to_string(static_cast<int>(row->state));
}

}  // namespace

store::PartitionSet partition_set(const ModelTables& tables) {
    std::vector<store::PartitionRow> rows;
    for (std::size_t partition = 0; partition < tables.size(); ++partition)
        rows.push_back({static_cast<store::PartitionId>(partition), tables[partition].number});
    return *store::make_partition_set(std::move(rows));
}

bool ModelStatement::uses(store::PartitionId id) const {
    const auto& older = built_for.older;
    const bool is_searched = kind == QueryKind::claim && std::find(older.begin(), older.end(), id) != older.end();
    return is_locked && (id == partition || id == built_for.current || is_searched);
}

std::string describe(const ModelTables& tables) {
    std::string name;
    for (const auto& [number, row] : tables) name += "[" + std::to_string(number) + " " + describe(row) + "]";
    return name;
}

std::string describe(const ModelStatement& statement) {
    return std::to_string(static_cast<int>(statement.kind)) + " in " + std::to_string(statement.partition) + " for " +
           std::to_string(statement.built_for.number) + (statement.is_current ? " current" : "") +
           (statement.has_record ? " found" : "") + (statement.is_locked ? " locked" : "");
}

ModelStatement ModelDatabase::begin(const ModelTables& tables, QueryKind kind, const store::Operation* operation,
                                    const store::PartitionSet& built_for, store::PartitionId partition) const {
    ModelStatement statement{kind, operation, built_for, partition};
    statement.is_current = omitted_ == Omitted::sequence_check || partition_set(tables).number == built_for.number;
    const auto has_record = [&](store::PartitionId id) { return partition_at(tables, id).row.has_value(); };
    statement.has_record = kind == QueryKind::claim
                               ? std::any_of(built_for.older.begin(), built_for.older.end(), has_record)
                               : has_record(partition);
    statement.is_locked = omitted_ != Omitted::snapshot_after_lock;
    return statement;
}

Row ModelDatabase::commit(ModelTables& tables, const ModelStatement& statement) const {
    auto& source = partition_at(tables, statement.partition).row;
    auto row = statement.is_current ? apply_statement(source, statement) : std::nullopt;
    if (!row) return row;
    const bool in_place = omitted_ == Omitted::move_on_update && statement.kind != QueryKind::move_live_rows;
    if (!in_place) source.reset();
    (in_place ? source : partition_at(tables, statement.built_for.current).row) = row;
    return row;
}

bool ModelDatabase::rotate(ModelTables& tables, const RunningStatements& others) const {
    const bool lock_is_held =
        std::any_of(others.begin(), others.end(), [](const auto* other) { return other->is_locked; });
    if (lock_is_held && omitted_ != Omitted::share_lock) return false;
    const auto free =
        std::find_if(tables.begin(), tables.end(), [](const auto& partition) { return partition.number == 0; });
    if (free == tables.end()) return false;
    free->number = partition_set(tables).number + 1;
    return true;
}

bool ModelDatabase::truncate(ModelTables& tables, const RunningStatements& others, store::PartitionId partition,
                             std::int64_t number) {
    if (std::any_of(others.begin(), others.end(), [&](const auto* other) { return other->uses(partition); }))
        return false;
    if (partition_at(tables, partition).number == number && partition_set(tables).number != number)
        partition_at(tables, partition) = ModelPartition();
    return true;
}

}  // namespace oncegate::test
