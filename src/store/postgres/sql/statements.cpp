#include "store/postgres/sql/statements.hpp"

#include "store/operation.hpp"
#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {

PgStatements::PgStatements(const SchemaOptions& schema_options, const PartitionSet& partitions) {
    const PgSql sql(schema_options, partitions);
    claim = claim_sql(sql, WithRequest::no);
    claim_with_request = claim_sql(sql, WithRequest::yes);
    lookup = lookup_sql(sql);
    get_chunk = get_chunk_sql(sql);
    verify = verify_sql(sql);
    drop_old_chunks = drop_old_chunks_sql(sql);
    delete_record = delete_record_sql(sql);
    for (const auto partition : sql.live()) {
        auto& statements = by_partition[partition];
        statements.reclaim = reclaim_sql(sql, partition, WithRequest::no);
        statements.reclaim_with_request = reclaim_sql(sql, partition, WithRequest::yes);
        statements.complete = complete_sql(sql, partition, WithRequest::no);
        statements.complete_with_request = complete_sql(sql, partition, WithRequest::yes);
        statements.release = release_sql(sql, partition, WithRequest::no);
        statements.release_with_request = release_sql(sql, partition, WithRequest::yes);
        statements.mark_unknown = mark_unknown_sql(sql, partition);
        statements.renew = renew_sql(sql, partition);
        statements.put_chunk = put_chunk_sql(sql, partition);
        if (partitions.rotates()) {
            statements.sample = sample_sql(sql, partition);
            statements.count_open = count_open_sql(sql, partition);
        }
        if (partition != partitions.current) statements.move_live_rows = move_live_rows_sql(sql, partition);
        statements.pages = pages_sql(sql, partition);
        statements.list_by_ctid = list_by_ctid_sql(sql, partition);
        statements.list_by_id = list_by_id_sql(sql, partition);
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

std::string partitions_sql(const SchemaOptions& schema_options) {
    return "SELECT slot, number FROM " + PgSql(schema_options, {}).table("generations");
}

std::string invalidations_sql(const SchemaOptions& schema_options) {
    // The redundant upper bound makes the planner use the index. With only a lower bound, it expects a third of the
    // table to match and scans all of it.
    const PgSql sql(schema_options, {});
    return "SELECT " + sql.now() + ", v.version, w.id, w.at FROM (SELECT coalesce(max(version), 0)::int8 FROM " +
           sql.table("schema_migrations") + ") AS v(version) LEFT JOIN (SELECT id, at FROM " + sql.table("withdrawn") +
           " WHERE at > (SELECT " + sql.now() + ") - " + interval_from_ms(std::to_string(invalidation_window.count())) +
           " AND at < timestamptz '9999-01-01' LIMIT " + std::to_string(invalidations_listed_max + 1) + ") w ON true";
}

}  // namespace oncegate::store
