#pragma once
// The SQL of the PostgreSQL backend. store/embed.cmake compiles each file in this folder into the program. README.md
// has the rules that the statements follow.

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

namespace oncegate::store {

/// Names a statement. Each value is the name of a file, whose comment describes the parameters.
enum class Sql : std::uint8_t {
    // session/
    read_server_state,
    identify_server,
    apply_settings,
    set_isolation,
    check_schema,
    list_partitions,
    identify_holder,
    may_use_schema,
    use_login_role,
    find_running_sessions,
    shorten_lock_timeout,
    extend_lock_timeout,
    set_timeout,
    commit_asynchronously,

    // records/
    claim,
    claim_batch,
    claim_partition,
    complete,
    complete_batch,
    complete_partition,
    lookup,
    lookup_batch,
    take_over,
    release,
    mark_unknown,
    renew,
    extend_block,
    put_chunk,
    get_chunk,
    delete_record,
    delete_orphaned_chunks,
    insert_marker,
    delete_marker,
    read_clock,

    // guards/
    claim_guards,
    insert_guard,
    replace_guard,
    delete_guards,
    find_guard,
    find_expired_guards,
    find_live_holders,

    // delivery/
    store_request,
    delete_orphaned_requests,
    find_due_requests,
    dequeue_requests,
    lock_record,
    reschedule,
    end_delivery,
    find_request,
    list_dead_letters,
    find_earlier_requests,
    find_later_requests,
    get_entity_lock,
    find_running_holders,
    lock_entity,
    advance_sequence,

    // maintenance/
    become_leader,
    find_expired_records,
    revoke_expired_attempts,
    delete_expired_chunks,
    find_expired_dead_letters,
    make_tombstones,
    delete_expired_records,
    delete_orphaned_responses,
    find_expired_locks,
    find_needed_locks,
    postpone_locks,
    delete_expired_locks,
    count_open_records,
    count_dead_letters,
    find_oldest_queued,
    sample_records,
    measure_size,
    publish_counts,
    read_counts,

    // listing/
    list_newest,
    list_by_id,

    // routes/
    list_routes,
    put_route,

    // setup/
    find_tables,
};

/// Returns the text of a statement without its comment lines. The reference is valid for the life of the process.
const std::string& sql_text(Sql statement);

struct SqlFile {
    Sql statement;
    std::string_view path;  ///< Relative to this folder, such as "records/claim.sql".
};

/// Lists all statements, sorted by path.
std::span<const SqlFile> sql_files();

}  // namespace oncegate::store
