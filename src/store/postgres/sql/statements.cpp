#include "store/postgres/sql/statements.hpp"

#include "store/operation.hpp"
#include "store/postgres/sql/fragments.hpp"

namespace oncegate::store {

PgStatements::PgStatements(const PgNaming& naming, const PgGenerations& generations) {
    const PgSql sql(naming, generations);
    claim = claim_sql(sql, Beside::nothing);
    claim_with_request = claim_sql(sql, Beside::request);
    lookup = lookup_sql(sql);
    get_chunk = get_chunk_sql(sql);
    verify = verify_sql(sql);
    drop_old_pieces = drop_old_pieces_sql(sql);
    withdraw = withdraw_sql(sql);
    for (const auto slot : sql.live()) {
        auto& one = slots[slot];
        one.take = take_sql(sql, slot, Beside::nothing);
        one.take_with_request = take_sql(sql, slot, Beside::request);
        one.complete = complete_sql(sql, slot, Beside::nothing);
        one.complete_with_request = complete_sql(sql, slot, Beside::request);
        one.release = release_sql(sql, slot, Beside::nothing);
        one.release_with_request = release_sql(sql, slot, Beside::request);
        one.mark_unknown = mark_unknown_sql(sql, slot);
        one.renew = renew_sql(sql, slot);
        one.put_chunk = put_chunk_sql(sql, slot);
        if (generations.turns()) {
            one.survey = survey_sql(sql, slot);
            one.count_open = count_open_sql(sql, slot);
        }
        if (slot != generations.current) one.carry = carry_sql(sql, slot);
        one.pages = pages_sql(sql, slot);
        one.list_by_place = list_by_place_sql(sql, slot);
        one.list_by_id = list_by_id_sql(sql, slot);
    }
    errands = {take_due_sql(sql),     look_ahead_sql(sql),     postpone_sql(sql),       drop_request_sql(sql),
               find_request_sql(sql), list_given_up_sql(sql),  turn_of_sql(sql),        is_running_sql(sql),
               take_turn_sql(sql),    note_delivered_sql(sql), put_checkpoint_sql(sql), get_checkpoint_sql(sql)};
    if (!generations.turns()) {
        reap = reap_sql(sql);
        return;
    }
    turn = "SELECT " + sql.table("turn_generation") + "($1::int8, " + sql.now() + ")";
    empty = "SELECT " + sql.table("empty_generation") + "($1::int8::int2, $2::int8)";
    reap_pieces = reap_pieces_sql(sql);
    become_keeper = become_keeper_sql(sql);
}

std::string generations_sql(const PgNaming& naming) {
    return "SELECT slot, number FROM " + PgSql(naming, {}).table("generations");
}

std::string withdrawn_sql(const PgNaming& naming) {
    // Of a range the planner expects few rows, of one bound alone a third of the table, which it would scan.
    const PgSql sql(naming, {});
    return "SELECT " + sql.now() + ", v.version, w.id, w.at FROM (SELECT coalesce(max(version), 0)::int8 FROM " +
           sql.table("schema_migrations") + ") AS v(version) LEFT JOIN (SELECT id, at FROM " + sql.table("withdrawn") +
           " WHERE at > (SELECT " + sql.now() + ") - " + interval_of(std::to_string(withdrawal_window.count())) +
           " AND at < timestamptz '9999-01-01' LIMIT " + std::to_string(withdrawals_listed_max + 1) + ") w ON true";
}

}  // namespace oncegate::store
