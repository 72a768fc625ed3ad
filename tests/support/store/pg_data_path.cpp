#include "support/store/pg_data_path.hpp"

#include <algorithm>
#include <memory>
#include "store/postgres/sql/parameters.hpp"

namespace oncegate::test {
namespace {

using store::PgValue;
using store::WithRequest;

/// A batch of operations of one type, each with a different record ID.
template <class Operation>
class OperationBatch {
 public:
    explicit OperationBatch(std::size_t count) : operations_(count) {
        std::uint32_t number = 0;
        for (auto& operation : operations_) {
            auto& id = mutable_id(operation);
            for (std::size_t byte = 0; byte < sizeof number; ++byte)
                id[byte] = static_cast<std::uint8_t>(number * 2654435761U >> (8 * byte));
            ++number;
            pointers_.push_back(&operation);
        }
    }
    const std::vector<const Operation*>& pointers() const { return pointers_; }
    std::vector<Operation>& operations() { return operations_; }

 private:
    static store::RecordId& mutable_id(Operation& operation) {
        if constexpr (requires { operation.token; })
            return operation.token.id;
        else
            return operation.id;
    }

    std::vector<Operation> operations_;
    std::vector<const Operation*> pointers_;
};

std::vector<store::RecordId> ids(std::size_t count) {
    const OperationBatch<store::Lookup> lookups(count);
    std::vector<store::RecordId> result;
    for (const auto* lookup : lookups.pointers()) result.push_back(lookup->id);
    return result;
}

/// Builds the query for `count` claims that each store a request.
store::PgQuery claim_with_request_query(const std::string& sql, std::size_t count, std::int64_t number) {
    OperationBatch<store::Claim> claims(count);
    for (auto& claim : claims.operations()) claim.request = std::make_shared<const store::StoredRequest>();
    return claim_query(sql, claims.pointers(), number, WithRequest::yes);
}

/// Whether to include the SQL for store/command.hpp, such as delivery and admin queries. Those statements are left out
/// of the checks for distributed databases, which cover only ordinary request processing.
enum class Commands { included, excluded };

void add_partition_statements(std::vector<DataPathStatement>& list, store::PartitionId partition,
                              const store::PartitionStatements& statements, std::size_t count, std::int64_t number,
                              Commands commands) {
    const auto& [reclaim, reclaim_with_request, complete, complete_with_request, release, release_with_request,
                 mark_unknown, renew, put_chunk, sample, count_open, move_live_rows, pages, list_by_ctid, list_by_id] =
        statements;
    const auto suffix = " in partition " + std::to_string(partition);
    const OperationBatch<store::Claim> claims(count);
    const OperationBatch<store::Complete> completions(count);
    const OperationBatch<store::Release> releases(count);
    const OperationBatch<store::MarkUnknown> marks(count);
    const OperationBatch<store::Renew> renewals(count);
    const OperationBatch<store::PutChunk> chunks(count);
    list.push_back({"reclaim" + suffix, claim_query(reclaim, claims.pointers(), number, WithRequest::no)});
    list.push_back({"reclaim with request" + suffix, claim_with_request_query(reclaim_with_request, count, number)});
    list.push_back({"complete" + suffix, complete_query(complete, completions.pointers(), number)});
    list.push_back(
        {"complete with request" + suffix, complete_query(complete_with_request, completions.pointers(), number)});
    list.push_back({"release" + suffix, release_query(release, releases.pointers())});
    list.push_back({"release with request" + suffix, release_query(release_with_request, releases.pointers())});
    list.push_back({"mark_unknown" + suffix, mark_unknown_query(mark_unknown, marks.pointers(), number)});
    list.push_back({"renew" + suffix, renew_query(renew, renewals.pointers(), number)});
    list.push_back({"put_chunk" + suffix, put_chunk_query(put_chunk, chunks.pointers())});
    list.push_back({"sample" + suffix, store::make_query(sample), Access::by_sample});
    list.push_back({"count_open" + suffix, store::make_query(count_open, {0, 8}), Access::by_pages});
    list.push_back({"move_live_rows" + suffix, store::make_query(move_live_rows, {number, 0, 8}), Access::by_pages});
    if (commands == Commands::excluded) return;
    const store::RecordId id{};
    list.push_back({"pages" + suffix, store::make_query(pages)});
    list.push_back({"list_by_id" + suffix, store::make_query(list_by_id, {id, id, std::int64_t{100}})});
    list.push_back({"list_by_ctid" + suffix,
                    store::make_query(list_by_ctid, {std::int64_t{0}, PgValue::text("(8,0)"), std::int64_t{0},
                                                     std::int64_t{4}, PgValue::text(""), std::int64_t{100}}),
                    Access::by_pages});
}

void add_command_statements(std::vector<DataPathStatement>& list, const store::PgCommandStatements& statements) {
    const auto& [dequeue_due, find_scan_bound, reschedule, drop_request, find_request, list_dead_letters,
                 get_entity_lock, is_running, lock_entity, advance_sequence, put_checkpoint, get_checkpoint] =
        statements;
    const store::RecordId id{};
    const std::int64_t number = 1;
    const auto text = PgValue::text("{}");
    list.push_back({"dequeue_due", store::make_query(dequeue_due, {number, number, text, number, number})});
    list.push_back({"find_scan_bound", store::make_query(find_scan_bound, {number, number})});
    list.push_back({"reschedule",
                    store::make_query(reschedule, {id, number, number, text, number, number, number, number, number})});
    list.push_back({"drop_request", store::make_query(drop_request, {id, number})});
    list.push_back({"find_request", store::make_query(find_request, {id})});
    list.push_back({"list_dead_letters", store::make_query(list_dead_letters, {id, number})});
    list.push_back({"get_entity_lock", store::make_query(get_entity_lock, {id})});
    list.push_back({"is_running", store::make_query(is_running, {id})});
    list.push_back({"lock_entity", store::make_query(lock_entity, {id, id, id, id, number, number})});
    list.push_back({"advance_sequence", store::make_query(advance_sequence, {id, id, number, id})});
    list.push_back(
        {"put_checkpoint", store::make_query(put_checkpoint, {id, store::OwnerToken{}, number, text, text})});
    list.push_back({"get_checkpoint", store::make_query(get_checkpoint, {id, number})});
}

}  // namespace

std::vector<DataPathStatement> data_path_statements(const store::StatementCache& cache, std::size_t operations) {
    const auto snapshot = cache.latest();
    const auto number = snapshot->partitions.number;
    const auto& [claim, claim_with_request, lookup, get_chunk, verify, drop_old_chunks, delete_record, by_partition,
                 command_statements, rotate, truncate, reap, reap_chunks, become_leader] = *snapshot->statements;
    const auto commands = snapshot->partitions.rotates() ? Commands::included : Commands::excluded;
    const OperationBatch<store::Claim> claims(operations);
    const OperationBatch<store::GetChunk> chunks(operations);
    const OperationBatch<store::Delete> deletions(operations);
    std::vector<DataPathStatement> list;
    list.push_back({"claim", claim_query(claim, claims.pointers(), number, WithRequest::no)});
    list.push_back({"claim with request", claim_with_request_query(claim_with_request, operations, number)});
    list.push_back({"lookup", store::ids_query(lookup, ids(operations))});
    list.push_back({"get_chunk", get_chunk_query(get_chunk, chunks.pointers())});
    list.push_back({"verify", store::ids_query(verify, ids(operations))});
    list.push_back({"drop_old_chunks", drop_old_chunks_query(drop_old_chunks, claims.pointers())});
    list.push_back({"delete_record", delete_record_query(delete_record, deletions.pointers(), number)});
    for (const auto& [partition, statements] : by_partition)
        add_partition_statements(list, partition, statements, operations, number, commands);
    if (commands == Commands::included) add_command_statements(list, command_statements);
    list.push_back({"rotate", store::make_query(rotate, {number})});
    list.push_back({"truncate", store::make_query(truncate, {0, number})});
    list.push_back({"reap", store::make_query(reap, {1000})});
    list.push_back({"reap_chunks", store::make_query(reap_chunks)});
    list.push_back({"become_leader", store::make_query(become_leader, {PgValue::text("instance")})});
    list.push_back({"partitions", store::make_query(cache.partitions_text())});
    list.push_back({"invalidations", store::make_query(cache.invalidations_text())});
    std::erase_if(list, [](const DataPathStatement& statement) { return statement.query.sql->empty(); });
    return list;
}

}  // namespace oncegate::test
