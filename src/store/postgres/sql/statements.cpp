#include "store/postgres/sql/statements.hpp"

#include "store/operation.hpp"
#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {

PgStatements::PgStatements(const SchemaOptions& naming, const PartitionSet& partitions) {
    const PgSql sql(naming, partitions);
    claim = claim_sql(sql, WithRequest::no);
    claim_with_request = claim_sql(sql, WithRequest::yes);
    lookup = lookup_sql(sql);
    get_chunk = get_chunk_sql(sql);
    verify = verify_sql(sql);
    drop_old_chunks = drop_old_chunks_sql(sql);
    delete_record = delete_record_sql(sql);
    for (const auto slot : sql.live()) {
        auto& one = slots[slot];
        one.take = take_sql(sql, slot, WithRequest::no);
        one.take_with_request = take_sql(sql, slot, WithRequest::yes);
        one.complete = complete_sql(sql, slot, WithRequest::no);
        one.complete_with_request = complete_sql(sql, slot, WithRequest::yes);
        one.release = release_sql(sql, slot, WithRequest::no);
        one.release_with_request = release_sql(sql, slot, WithRequest::yes);
        one.mark_unknown = mark_unknown_sql(sql, slot);
        one.renew = renew_sql(sql, slot);
        one.put_chunk = put_chunk_sql(sql, slot);
        if (partitions.rotates()) {
            one.sample = sample_sql(sql, slot);
            one.count_open = count_open_sql(sql, slot);
        }
        if (slot != partitions.current) one.move_live_rows = move_live_rows_sql(sql, slot);
        one.pages = pages_sql(sql, slot);
        one.list_by_place = list_by_place_sql(sql, slot);
        one.list_by_id = list_by_id_sql(sql, slot);
    }
    commands = {dequeue_due_sql(sql),  find_scan_bound_sql(sql),   reschedule_sql(sql),      drop_request_sql(sql),
                find_request_sql(sql), list_dead_letters_sql(sql), get_entity_lock_sql(sql), is_running_sql(sql),
                lock_entity_sql(sql),  advance_sequence_sql(sql),  put_checkpoint_sql(sql),  get_checkpoint_sql(sql)};
    if (!partitions.rotates()) {
        reap = reap_sql(sql);
        return;
    }
    rotate = "SELECT " + sql.table("turn_generation") + "($1::int8, " + sql.now() + ")";
    truncate = "SELECT " + sql.table("empty_generation") + "($1::int8::int2, $2::int8)";
    reap_chunks = reap_chunks_sql(sql);
    become_leader = become_leader_sql(sql);
}

std::string partitions_sql(const SchemaOptions& naming) {
    return "SELECT slot, number FROM " + PgSql(naming, {}).table("generations");
}

std::string invalidations_sql(const SchemaOptions& naming) {
    // Of a range the planner expects few rows, of one bound alone a third of the table, which it would scan.
    const PgSql sql(naming, {});
    return "SELECT " + sql.now() + ", v.version, w.id, w.at FROM (SELECT coalesce(max(version), 0)::int8 FROM " +
           sql.table("schema_migrations") + ") AS v(version) LEFT JOIN (SELECT id, at FROM " + sql.table("withdrawn") +
           " WHERE at > (SELECT " + sql.now() + ") - " + interval_of(std::to_string(invalidation_window.count())) +
           " AND at < timestamptz '9999-01-01' LIMIT " + std::to_string(invalidations_listed_max + 1) + ") w ON true";
}

}  // namespace oncegate::store
