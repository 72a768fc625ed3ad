#include "support/store/pg_model.hpp"

#include <algorithm>

#include "store/record_codec.hpp"

namespace oncegate::test {
namespace {

using QueryKind = ModelStatement::Kind;
using Row = ModelDatabase::Row;
constexpr auto now_ms = ModelDatabase::now_ms;

template <class Tables>
auto& slot_in(Tables& tables, store::PartitionId slot) {
    return tables.at(static_cast<std::size_t>(slot));
}

Row claimed(const Row& row, const store::Claim& claim) {
    const auto fingerprint = store::encode_fingerprint(claim.fingerprint);
    const auto granted = decide_claim(row ? &*row : nullptr, claim, fingerprint, now_ms);
    if (granted == store::ClaimDecision::existing || granted == store::ClaimDecision::repeat) return std::nullopt;
    return begin_attempt(row ? &*row : nullptr, granted, claim, fingerprint, now_ms);
}

Row completed(store::StoredRecord row, const store::Complete& complete) {
    if (transition_for(complete, &row) != store::Transition::write) return std::nullopt;
    row.state = core::State::completed;
    return row;
}

/// What the statement makes of the record that it finds; none when it leaves it alone.
Row changed(const Row& row, const ModelStatement& statement) {
    if (statement.kind == QueryKind::claim) {
        if (row || statement.is_there) return std::nullopt;
        return claimed(row, std::get<store::Claim>(*statement.operation));
    }
    // It is found in the snapshot, and judged as it is once nobody else is changing it.
    if (!row || !statement.is_there) return std::nullopt;
    if (statement.kind == QueryKind::take) return claimed(row, std::get<store::Claim>(*statement.operation));
    if (statement.kind == QueryKind::complete) return completed(*row, std::get<store::Complete>(*statement.operation));
    return effective_state(*row, now_ms) ? row : std::nullopt;
}

std::string name_of(const Row& row) {
    if (!row) return "-";
    return "owner " + std::to_string(row->owner[0]) + " attempt " + std::to_string(row->attempt) + " state " +
           std::to_string(static_cast<int>(row->state));
}

}  // namespace

store::PartitionSet generations_in(const ModelTables& tables) {
    std::vector<store::PartitionRow> rows;
    for (std::size_t slot = 0; slot < tables.size(); ++slot)
        rows.push_back({static_cast<store::PartitionId>(slot), tables[slot].number});
    return *store::make_partition_set(std::move(rows));
}

bool ModelStatement::uses(store::PartitionId which) const {
    const auto& older = made_for.older;
    const bool looks_there = kind == QueryKind::claim && std::find(older.begin(), older.end(), which) != older.end();
    return is_locked && (which == slot || which == made_for.current || looks_there);
}

std::string name_of(const ModelTables& tables) {
    std::string name;
    for (const auto& [number, row] : tables) name += "[" + std::to_string(number) + " " + name_of(row) + "]";
    return name;
}

std::string name_of(const ModelStatement& statement) {
    return std::to_string(static_cast<int>(statement.kind)) + " in " + std::to_string(statement.slot) + " for " +
           std::to_string(statement.made_for.number) + (statement.is_open ? " open" : "") +
           (statement.is_there ? " there" : "") + (statement.is_locked ? " locked" : "");
}

ModelStatement ModelDatabase::begin(const ModelTables& tables, QueryKind kind, const store::Operation* operation,
                                    const store::PartitionSet& made_for, store::PartitionId slot) const {
    ModelStatement statement{kind, operation, made_for, slot};
    statement.is_open = omitted_ == Omitted::number || generations_in(tables).number == made_for.number;
    const auto is_there = [&](store::PartitionId where) { return slot_in(tables, where).row.has_value(); };
    statement.is_there =
        kind == QueryKind::claim ? std::any_of(made_for.older.begin(), made_for.older.end(), is_there) : is_there(slot);
    statement.is_locked = omitted_ != Omitted::young_snapshot;
    return statement;
}

Row ModelDatabase::commit(ModelTables& tables, const ModelStatement& statement) const {
    auto& here = slot_in(tables, statement.slot).row;
    auto row = statement.is_open ? changed(here, statement) : std::nullopt;
    if (!row) return row;
    const bool stays = omitted_ == Omitted::leaving && statement.kind != QueryKind::move_live_rows;
    if (!stays) here.reset();
    (stays ? here : slot_in(tables, statement.made_for.current).row) = row;
    return row;
}

bool ModelDatabase::turn(ModelTables& tables, const Others& others) const {
    const bool is_held = std::any_of(others.begin(), others.end(), [](const auto* other) { return other->is_locked; });
    if (is_held && omitted_ != Omitted::share_lock) return false;
    const auto free = std::find_if(tables.begin(), tables.end(), [](const auto& slot) { return slot.number == 0; });
    if (free == tables.end()) return false;
    free->number = generations_in(tables).number + 1;
    return true;
}

bool ModelDatabase::empty(ModelTables& tables, const Others& others, store::PartitionId slot, std::int64_t number) {
    if (std::any_of(others.begin(), others.end(), [&](const auto* other) { return other->uses(slot); })) return false;
    if (slot_in(tables, slot).number == number && generations_in(tables).number != number)
        slot_in(tables, slot) = ModelSlot();
    return true;
}

}  // namespace oncegate::test
