// The PostgreSQL implementation of the commands for ordered delivery. Several commands share each transaction, but each
// keeps its own statements and conditions. If a row is locked, all of them fail, and the batcher retries them singly.

#include <algorithm>
#include <map>
#include <numeric>

#include "store/citus/placement.hpp"
#include "store/postgres/commands.hpp"
#include "store/postgres/rows.hpp"

namespace oncegate::store {
namespace {

using OrderCommands = std::vector<const Call*>;
using OrderResults = std::vector<CallResult>;

/// Sorts positions in `commands` by entity, so that the transactions of two instances cannot deadlock.
template <class Command>
void sort_by_entity(std::vector<std::size_t>& positions, const OrderCommands& commands) {
    std::ranges::stable_sort(positions, {},
                             [&](auto at) { return masked_id(std::get<Command>(*commands[at]).entity); });
}

Task<OrderResults> find_adjacent_requests(QueryRunner& database, const OrderCommands& commands) {
    PgTransaction transaction;
    for (const auto* call : commands) {
        const auto& find = std::get<FindAdjacentRequests>(*call);
        const bool is_earlier = find.direction == FindAdjacentRequests::Direction::earlier;
        const auto statement = is_earlier ? Sql::find_earlier_requests : Sql::find_later_requests;
        transaction.queries.push_back(make_query(statement, full_id(find.entity), find.sequence, find.limit));
        if (!is_earlier) transaction.queries.back().parameters.push_back(pg_parameter(find.created_after_ms));
    }
    const auto found = co_await database.execute(std::move(transaction));
    if (!found) co_return OrderResults(commands.size(), found.error());
    OrderResults results;
    for (const auto& rows : *found) {
        FindAdjacentRequests::Output messages;
        for (auto& row : pg_rows(rows)) messages.push_back(read_first_message(row));
        results.emplace_back(std::move(messages));
    }
    co_return results;
}

Task<OrderResults> advance_sequences(QueryRunner& database, const OrderCommands& commands) {
    std::vector<std::size_t> positions(commands.size());
    std::iota(positions.begin(), positions.end(), std::size_t{0});
    sort_by_entity<AdvanceSequence>(positions, commands);
    PgTransaction transaction;
    for (const auto position : positions) {
        const auto& advance = std::get<AdvanceSequence>(*commands[position]);
        transaction.queries.push_back(make_query(Sql::get_entity_lock, advance.entity));
        transaction.queries.push_back(make_query(Sql::advance_sequence, advance.entity, advance.sequence,
                                                 advance.retention, advance.undoes_version, advance.holder));
    }
    const auto written = co_await database.execute(std::move(transaction));
    if (!written) co_return OrderResults(commands.size(), written.error());
    OrderResults results(commands.size());
    for (std::size_t i = 0; i < positions.size(); ++i) {
        const auto &before = written->at(2 * i), &after = written->at(2 * i + 1);
        AdvanceSequence::Output output;
        if (row_count(before) > 0) output.previous = PgRow(before).bytes();
        if (row_count(after) > 0) output.version = PgRow(after).integer();
        results[positions[i]] = std::move(output);
    }
    co_return results;
}

/// Acquires entity locks. It reads the current holders, checks that they are no longer in flight, and replaces them.
/// The last step is a compare-and-swap, so no database lock is needed between the steps.
class EntityLocker {
 public:
    EntityLocker(QueryRunner& database, const OrderCommands& commands) : database_(database), commands_(commands) {}

    Task<OrderResults> run() {
        const auto read = co_await read_locks();
        if (!read) co_return OrderResults(commands_.size(), read.error());
        // On Citus, an unavailable node must fail only the commands that depend on it.
        std::map<std::size_t, std::vector<std::size_t>> by_partition;
        for (std::size_t position = 0; position < locks_.size(); ++position) {
            if (const auto& holder = locks_[position].other_holder)
                by_partition[partition_of(*holder, database_.partition_count())].push_back(position);
        }
        for (const auto& group : by_partition) co_await check_holders(group.second);
        co_await replace_holders();
        OrderResults results;
        for (auto& lock : locks_) results.push_back(std::move(lock.result).value());
        co_return results;
    }

 private:
    using Status = LockEntity::Status;
    struct Lock {
        bool has_newer_sequence = false;
        std::optional<RecordId> other_holder;
        std::int64_t expires_ms = 0;
        std::optional<CallResult> result;
    };

    const LockEntity& command(std::size_t position) const { return std::get<LockEntity>(*commands_[position]); }

    Task<StoreResult<void>> read_locks() {
        PgTransaction transaction;
        for (std::size_t position = 0; position < locks_.size(); ++position)
            transaction.queries.push_back(make_query(Sql::get_entity_lock, command(position).entity));
        const auto found = co_await database_.execute(std::move(transaction));
        if (!found) co_return found.error();
        for (std::size_t position = 0; position < locks_.size(); ++position) {
            if (row_count(found->at(position)) == 0) continue;
            PgRow row(found->at(position));
            auto& lock = locks_[position];
            lock.has_newer_sequence = row.bytes() > command(position).sequence;
            if (const auto holder = row.id(); holder != masked_id(command(position).id)) lock.other_holder = holder;
            lock.expires_ms = row.integer();
        }
        co_return StoreResult<void>();
    }

    Task<void> check_holders(const std::vector<std::size_t>& positions) {
        std::vector<RecordId> holders;
        for (const auto position : positions) holders.push_back(*locks_[position].other_holder);
        const auto running = co_await find_running_holders(database_, std::move(holders));
        for (const auto position : positions) {
            auto& lock = locks_[position];
            if (!running) {
                lock.result = running.error();
            } else if (std::ranges::contains(*running, *lock.other_holder, masked_id)) {
                lock.result = Status::busy;
            }
        }
    }

    Task<void> replace_holders() {
        std::vector<std::size_t> positions;
        for (std::size_t position = 0; position < locks_.size(); ++position) {
            auto& lock = locks_[position];
            if (!lock.result && lock.has_newer_sequence) lock.result = Status::superseded;
            if (!lock.result) positions.push_back(position);
        }
        if (positions.empty()) co_return;
        sort_by_entity<LockEntity>(positions, commands_);
        PgTransaction transaction;
        for (const auto position : positions) {
            const auto& wanted = command(position);
            transaction.queries.push_back(make_query(Sql::lock_entity, wanted.entity, wanted.sequence, wanted.id,
                                                     wanted.retention, locks_[position].expires_ms));
        }
        const auto written = co_await database_.execute(std::move(transaction));
        for (std::size_t i = 0; i < positions.size(); ++i) {
            auto& result = locks_[positions[i]].result;
            if (written) {
                result = row_count(written->at(i)) > 0 ? Status::acquired : Status::busy;
            } else {
                result = written.error();
            }
        }
    }

    QueryRunner& database_;
    const OrderCommands& commands_;
    std::vector<Lock> locks_ = std::vector<Lock>(commands_.size());
};

Task<OrderResults> lock_entities(QueryRunner& database, const OrderCommands& commands) {
    EntityLocker locker(database, commands);
    co_return co_await locker.run();
}

}  // namespace

Task<std::vector<CallResult>> run_order_commands(QueryRunner& database, const std::vector<const Call*>& commands) {
    if (std::holds_alternative<LockEntity>(*commands.front())) return lock_entities(database, commands);
    if (std::holds_alternative<AdvanceSequence>(*commands.front())) return advance_sequences(database, commands);
    return find_adjacent_requests(database, commands);
}

}  // namespace oncegate::store
