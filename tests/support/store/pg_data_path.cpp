#include "support/store/pg_data_path.hpp"

#include <algorithm>
#include <memory>
#include "store/postgres/sql/parameters.hpp"

namespace oncegate::test {
namespace {

using store::PgValue;
using store::WithRequest;

/// A batch of one kind of operation, each for a record of its own.
template <class Operation>
class Many {
 public:
    explicit Many(std::size_t count) : operations_(count) {
        std::uint32_t number = 0;
        for (auto& operation : operations_) {
            auto& id = id_in(operation);
            for (std::size_t byte = 0; byte < sizeof number; ++byte)
                id[byte] = static_cast<std::uint8_t>(number * 2654435761U >> (8 * byte));
            ++number;
            pointers_.push_back(&operation);
        }
    }
    const std::vector<const Operation*>& all() const { return pointers_; }
    std::vector<Operation>& each() { return operations_; }

 private:
    static store::RecordId& id_in(Operation& operation) {
        if constexpr (requires { operation.token; })
            return operation.token.id;
        else
            return operation.id;
    }

    std::vector<Operation> operations_;
    std::vector<const Operation*> pointers_;
};

std::vector<store::RecordId> ids(std::size_t count) {
    const Many<store::Lookup> lookups(count);
    std::vector<store::RecordId> found;
    for (const auto* lookup : lookups.all()) found.push_back(lookup->id);
    return found;
}

/// Claims that bring a request each.
store::PgQuery keeping(const std::string& sql, std::size_t count, std::int64_t number) {
    Many<store::Claim> claims(count);
    for (auto& claim : claims.each()) claim.request = std::make_shared<const store::StoredRequest>();
    return claim_query(sql, claims.all(), number, WithRequest::yes);
}

/// Commands are no part of the data path; databases that spread one table over many machines are not held to them.
enum class Errands { listed, left_out };

void add_slot(std::vector<DataPathStatement>& list, store::PartitionId slot, const store::PartitionStatements& texts,
              std::size_t count, std::int64_t number, Errands commands) {
    const auto& [take, take_with_request, complete, complete_with_request, release, release_with_request, mark_unknown,
                 renew, put_chunk, sample, count_open, move_live_rows, pages, list_by_place, list_by_id] = texts;
    const auto place = " in slot " + std::to_string(slot);
    const Many<store::Claim> claims(count);
    const Many<store::Complete> completions(count);
    const Many<store::Release> releases(count);
    const Many<store::MarkUnknown> marks(count);
    const Many<store::Renew> renewals(count);
    const Many<store::PutChunk> pieces(count);
    list.push_back({"take" + place, claim_query(take, claims.all(), number, WithRequest::no)});
    list.push_back({"take with request" + place, keeping(take_with_request, count, number)});
    list.push_back({"complete" + place, complete_query(complete, completions.all(), number)});
    list.push_back({"complete with request" + place, complete_query(complete_with_request, completions.all(), number)});
    list.push_back({"release" + place, release_query(release, releases.all())});
    list.push_back({"release with request" + place, release_query(release_with_request, releases.all())});
    list.push_back({"mark_unknown" + place, mark_unknown_query(mark_unknown, marks.all(), number)});
    list.push_back({"renew" + place, renew_query(renew, renewals.all(), number)});
    list.push_back({"put_chunk" + place, put_chunk_query(put_chunk, pieces.all())});
    list.push_back({"survey" + place, store::query_of(sample), Access::by_sample});
    list.push_back({"count_open" + place, store::query_of(count_open, {0, 8}), Access::by_pages});
    list.push_back({"carry" + place, store::query_of(move_live_rows, {number, 0, 8}), Access::by_pages});
    if (commands == Errands::left_out) return;
    const store::RecordId id{};
    list.push_back({"pages" + place, store::query_of(pages)});
    list.push_back({"list_by_id" + place, store::query_of(list_by_id, {id, id, std::int64_t{100}})});
    list.push_back({"list_by_place" + place,
                    store::query_of(list_by_place, {std::int64_t{0}, PgValue::text("(8,0)"), std::int64_t{0},
                                                    std::int64_t{4}, PgValue::text(""), std::int64_t{100}}),
                    Access::by_pages});
}

void add_errands(std::vector<DataPathStatement>& list, const store::PgCommandStatements& texts) {
    const auto& [dequeue_due, find_scan_bound, reschedule, drop_request, find_request, list_dead_letters,
                 get_entity_lock, is_running, lock_entity, advance_sequence, put_checkpoint, get_checkpoint] = texts;
    const store::RecordId id{};
    const std::int64_t number = 1;
    const auto text = PgValue::text("{}");
    list.push_back({"take_due", store::query_of(dequeue_due, {number, number, text, number, number})});
    list.push_back({"look_ahead", store::query_of(find_scan_bound, {number, number})});
    list.push_back(
        {"postpone", store::query_of(reschedule, {id, number, number, text, number, number, number, number, number})});
    list.push_back({"drop_request", store::query_of(drop_request, {id, number})});
    list.push_back({"find_request", store::query_of(find_request, {id})});
    list.push_back({"list_given_up", store::query_of(list_dead_letters, {id, number})});
    list.push_back({"turn_of", store::query_of(get_entity_lock, {id})});
    list.push_back({"is_running", store::query_of(is_running, {id})});
    list.push_back({"take_turn", store::query_of(lock_entity, {id, id, id, id, number})});
    list.push_back({"note_delivered", store::query_of(advance_sequence, {id, id, number})});
    list.push_back({"put_checkpoint", store::query_of(put_checkpoint, {id, store::OwnerToken{}, number, text, text})});
    list.push_back({"get_checkpoint", store::query_of(get_checkpoint, {id, number})});
}

}  // namespace

std::vector<DataPathStatement> data_path_of(const store::StatementCache& views, std::size_t operations) {
    const auto view = views.latest();
    const auto number = view->partitions.number;
    const auto& [claim, claim_with_request, lookup, get_chunk, verify, drop_old_chunks, delete_record, slots,
                 errand_texts, turn, empty, reap, reap_chunks, become_leader] = *view->statements;
    const auto commands = view->partitions.rotates() ? Errands::listed : Errands::left_out;
    const Many<store::Claim> claims(operations);
    const Many<store::GetChunk> pieces(operations);
    const Many<store::Delete> invalidations(operations);
    std::vector<DataPathStatement> list;
    list.push_back({"claim", claim_query(claim, claims.all(), number, WithRequest::no)});
    list.push_back({"claim with request", keeping(claim_with_request, operations, number)});
    list.push_back({"lookup", store::ids_query(lookup, ids(operations))});
    list.push_back({"get_chunk", get_chunk_query(get_chunk, pieces.all())});
    list.push_back({"verify", store::ids_query(verify, ids(operations))});
    list.push_back({"drop_old_pieces", drop_old_chunks_query(drop_old_chunks, claims.all())});
    list.push_back({"withdraw", delete_record_query(delete_record, invalidations.all(), number)});
    for (const auto& [slot, texts] : slots) add_slot(list, slot, texts, operations, number, commands);
    if (commands == Errands::listed) add_errands(list, errand_texts);
    list.push_back({"turn", store::query_of(turn, {number})});
    list.push_back({"empty", store::query_of(empty, {0, number})});
    list.push_back({"reap", store::query_of(reap, {1000})});
    list.push_back({"reap_pieces", store::query_of(reap_chunks)});
    list.push_back({"become_keeper", store::query_of(become_leader, {PgValue::text("somebody")})});
    list.push_back({"generations", store::query_of(views.partitions_text())});
    list.push_back({"withdrawn", store::query_of(views.invalidations_text())});
    std::erase_if(list, [](const DataPathStatement& statement) { return statement.query.sql->empty(); });
    return list;
}

}  // namespace oncegate::test
