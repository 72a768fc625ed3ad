#include "store/sqlite/records.hpp"

#include <utility>
#include <vector>

#include "store/legacy_reasons.hpp"
#include "store/record_codec.hpp"

namespace oncegate::store {
namespace {

StoreError not_applied(StoreError::Kind kind, std::string detail) {
    return StoreError{kind, StoreError::Certainty::not_applied, std::move(detail)};
}

/// Binds what insert_sql and replace_sql have in common.
void bind_attempt(SqliteStatement& statement, const StoredRecord& row) {
    statement.bind_text(1, row.route);
    statement.bind(2, row.attempt);
    statement.bind_blob(3, row.owner);
    statement.bind_blob(4, row.fingerprint);
    statement.bind(5, row.created_ms);
    statement.bind(6, row.lease_until_ms);
    statement.bind(7, row.expires_ms);
    statement.bind(8, row.remembered_ms);
    statement.bind(9, row.due_ms);
    statement.bind_text(10, row.trace.trace());
}

}  // namespace

StoreResult<SqliteRecords> SqliteRecords::prepare(SqliteConnection& connection) {
    auto statements = SqliteStatements::prepare(connection);
    if (!statements) return statements.error();
    return SqliteRecords(connection, std::move(*statements));
}

OperationResult SqliteRecords::apply(const Operation& operation, std::int64_t now_ms) {
    return std::visit([&](const auto& what) { return run(what, now_ms); }, operation);
}

OperationResult SqliteRecords::run(const Claim& operation, std::int64_t now_ms) {
    auto found = find(operation.id);
    if (!found) return found.error();
    auto fingerprint = encode_fingerprint(operation.fingerprint);
    const StoredRecord* before = *found ? &(*found)->record : nullptr;
    const auto granted = grant(before, operation, fingerprint, now_ms);
    if (granted == Grant::standing) {
        const auto state = judge(*before, now_ms).value_or(core::State::tombstone);
        auto record = read_record(operation.id, **found, state, now_ms);
        if (!record) return record.error();
        return ClaimOutcome(std::move(*record));
    }
    if (granted == Grant::repeat) return ClaimOutcome(claimed_of(granted, *before));
    const auto row = begin_attempt(before, granted, operation, std::move(fingerprint), now_ms);
    const auto claimed = claimed_of(granted, row);
    if (operation.request && row.attempt == 1) {
        // Before the record: when the request is refused (too large), nothing has changed.
        if (auto fault = keep_request(operation, row)) return *fault;
    }
    return before == nullptr ? insert(operation, row, claimed) : replace(**found, row, claimed);
}

std::optional<StoreError> SqliteRecords::keep_request(const Claim& operation, const StoredRecord& row) {
    const auto& request = *operation.request;
    {
        const StatementUse use(sql_.keep_contents);
        sql_.keep_contents.bind_blob(1, operation.id);
        sql_.keep_contents.bind_blob(2, request.head);
        sql_.keep_contents.bind_blob(3, request.body);
        if (auto fault = write(sql_.keep_contents)) return fault;
    }
    const StatementUse use(sql_.keep_request);
    sql_.keep_request.bind_blob(1, operation.id);
    sql_.keep_request.bind(2, row.created_ms);
    sql_.keep_request.bind(3, row.created_ms + request.after.count());
    sql_.keep_request.bind_blob(4, request.entity);
    sql_.keep_request.bind_blob(5, request.sequence);
    sql_.keep_request.bind(6, request.acknowledged ? 1 : 0);
    return write(sql_.keep_request);
}

OperationResult SqliteRecords::insert(const Claim& operation, const StoredRecord& row, const Claimed& claimed) {
    const StatementUse use(sql_.insert);
    bind_attempt(sql_.insert, row);
    sql_.insert.bind_blob(11, operation.id);
    if (auto fault = write(sql_.insert)) return *fault;
    return ClaimOutcome(claimed);
}

OperationResult SqliteRecords::replace(const SqliteRow& found, const StoredRecord& row, const Claimed& claimed) {
    {
        const StatementUse use(sql_.replace);
        bind_attempt(sql_.replace, row);
        sql_.replace.bind(11, found.rowid);
        if (auto fault = write(sql_.replace)) return *fault;
    }
    const StatementUse use(sql_.remove_other_chunks);
    sql_.remove_other_chunks.bind_blob(1, found.id);
    sql_.remove_other_chunks.bind_blob(2, row.owner);
    if (auto fault = write(sql_.remove_other_chunks)) return *fault;
    return ClaimOutcome(claimed);
}

OperationResult SqliteRecords::run(const Complete& operation, std::int64_t now_ms) {
    const bool replayable = operation.state == core::State::completed;
    if (replayable && !operation.response)
        return not_applied(StoreError::Kind::refused, "a completed record needs its response");
    const auto found = find(operation.hold.id);
    if (!found) return found.error();
    const auto step = step_of(operation, *found ? &(*found)->record : nullptr);
    if (step != Step::write) return change_of(step);
    const StatementUse use(sql_.complete);
    sql_.complete.bind(1, (*found)->rowid);
    sql_.complete.bind(2, static_cast<std::int64_t>(operation.state));
    sql_.complete.bind(3, now_ms);
    const auto reason = stored_reason(operation);
    sql_.complete.bind_text(4, reason);
    sql_.complete.bind(9, operation.by == Complete::By::upstream ? 1 : 0);
    std::string head;
    if (replayable) {
        const auto& response = *operation.response;
        head = encode_head(response);
        sql_.complete.bind(5, response.chunks);
        sql_.complete.bind(6, static_cast<std::int64_t>(response.body_bytes));
        sql_.complete.bind_blob(7, head);
        sql_.complete.bind_blob(8, response.body);
    } else {
        sql_.complete.bind(5, 0);
        sql_.complete.bind(6, 0);
    }
    if (auto fault = write(sql_.complete)) return *fault;
    return WriteResult::applied;
}

OperationResult SqliteRecords::run(const Release& operation, std::int64_t) {
    const auto found = find(operation.hold.id);
    if (!found) return found.error();
    const auto step = step_of(operation, *found ? &(*found)->record : nullptr);
    if (step != Step::write) return change_of(step);
    if (auto fault = remove_row((*found)->rowid)) return *fault;
    if (auto fault = remove_chunks(operation.hold.id)) return *fault;
    return WriteResult::applied;
}

OperationResult SqliteRecords::run(const MarkUnknown& operation, std::int64_t now_ms) {
    const auto found = find(operation.hold.id);
    if (!found) return found.error();
    const auto step = step_of(operation, *found ? &(*found)->record : nullptr);
    if (step != Step::write) return change_of(step);
    const StatementUse use(sql_.mark_unknown);
    const auto row = marked_unknown((*found)->record, operation, now_ms);
    sql_.mark_unknown.bind(1, (*found)->rowid);
    sql_.mark_unknown.bind_text(2, row.reason);
    sql_.mark_unknown.bind(3, row.lease_until_ms);
    sql_.mark_unknown.bind_blob(4, row.owner);
    sql_.mark_unknown.bind(5, row.attempt);
    if (auto fault = write(sql_.mark_unknown)) return *fault;
    return WriteResult::applied;
}

OperationResult SqliteRecords::run(const Renew& operation, std::int64_t now_ms) {
    const auto found = find(operation.hold.id);
    if (!found) return found.error();
    if (step_of(operation, *found ? &(*found)->record : nullptr) != Step::write) return WriteResult::stale;
    const StatementUse use(sql_.renew);
    sql_.renew.bind(1, (*found)->rowid);
    sql_.renew.bind(2, now_ms + operation.lease.count());
    if (auto fault = write(sql_.renew)) return *fault;
    return WriteResult::applied;
}

OperationResult SqliteRecords::run(const PutChunk& operation, std::int64_t) {
    const auto found = find(operation.hold.id);
    if (!found) return found.error();
    if (step_of(operation, *found ? &(*found)->record : nullptr) != Step::write) return WriteResult::stale;
    const StatementUse use(sql_.put_chunk);
    sql_.put_chunk.bind_blob(1, operation.hold.id);
    sql_.put_chunk.bind_blob(2, operation.hold.owner);
    sql_.put_chunk.bind(3, operation.index);
    sql_.put_chunk.bind_blob(4, operation.bytes);
    if (auto fault = write(sql_.put_chunk)) return *fault;
    return WriteResult::applied;
}

OperationResult SqliteRecords::run(const Lookup& operation, std::int64_t now_ms) {
    const auto found = find(operation.id);
    if (!found) return found.error();
    if (!*found) return std::optional<Record>();
    const auto state = judge((*found)->record, now_ms);
    if (!state) return std::optional<Record>();
    auto record = read_record(operation.id, **found, *state, now_ms);
    if (!record) return record.error();
    return std::optional<Record>(std::move(*record));
}

OperationResult SqliteRecords::run(const GetChunk& operation, std::int64_t) {
    const StatementUse use(sql_.get_chunk);
    sql_.get_chunk.bind_blob(1, operation.id);
    sql_.get_chunk.bind(2, operation.attempt);
    sql_.get_chunk.bind(3, operation.index);
    sql_.get_chunk.bind(4, operation.created_ms);
    const int code = sql_.get_chunk.step();
    if (code == SQLITE_DONE) return std::optional<std::string>();
    if (code != SQLITE_ROW) return connection_->fault(code);
    return std::optional<std::string>(sql_.get_chunk.bytes(0));
}

OperationResult SqliteRecords::run(const Delete& operation, std::int64_t now_ms) {
    const auto found = find(operation.id);
    if (!found) return found.error();
    const auto step = step_of(operation, *found ? &(*found)->record : nullptr, now_ms);
    if (step == Step::stale) return WriteResult::stale;
    if (step == Step::write) {
        if (operation.spares_waiting) {
            const auto waits = request_waits(**found);
            if (!waits) return waits.error();
            if (*waits) return WriteResult::stale;
        }
        if (auto fault = remove_row((*found)->rowid)) return *fault;
        if (auto fault = remove_chunks(operation.id)) return *fault;
    }
    if (auto fault = note_withdrawal(operation, now_ms)) return *fault;
    return WriteResult::applied;
}

StoreResult<Invalidations> SqliteRecords::withdrawn(std::int64_t now_ms) {
    Invalidations seen;
    seen.now_ms = now_ms;
    const StatementUse use(sql_.withdrawn);
    sql_.withdrawn.bind(1, now_ms - withdrawal_window.count());
    sql_.withdrawn.bind(2, static_cast<std::int64_t>(withdrawals_listed_max + 1));
    int code = sql_.withdrawn.step();
    for (; code == SQLITE_ROW; code = sql_.withdrawn.step()) {
        seen.schema_version = sql_.withdrawn.integer(0);
        if (sql_.withdrawn.is_null(1)) continue;  // the row that is there for the version's sake
        Withdrawal note;
        copy_into(note.id, sql_.withdrawn.bytes(1));
        note.at_ms = sql_.withdrawn.integer(2);
        seen.listed.push_back(note);
    }
    if (code != SQLITE_DONE) return connection_->fault(code);
    seen.too_many = seen.listed.size() > withdrawals_listed_max;
    if (seen.too_many) seen.listed.clear();
    return seen;
}

StoreResult<Reaped> SqliteRecords::reap(std::size_t limit, std::int64_t now_ms) {
    if (auto fault = forget_old_withdrawals(now_ms)) return *fault;
    struct Due {
        SqliteRow row;
        std::uint64_t bytes;  ///< that go with the row itself
    };
    std::vector<Due> due;
    {
        const StatementUse use(sql_.due);
        sql_.due.bind(1, now_ms);
        sql_.due.bind(2, static_cast<std::int64_t>(limit));
        int code = sql_.due.step();
        for (; code == SQLITE_ROW; code = sql_.due.step()) {
            auto row = read_row(sql_.due);
            const auto request_bytes = static_cast<std::uint64_t>(sql_.due.integer(row_columns_count));
            const auto bytes = request_bytes + (row.chunks == 0 ? row.body_bytes : 0);
            due.push_back({std::move(row), bytes});
        }
        if (code != SQLITE_DONE) return connection_->fault(code);
    }
    Reaped reaped;
    reaped.more = due.size() == limit;
    std::size_t chunks_left = reap_chunks_max;
    std::uint64_t bytes = 0;
    for (const auto& each : due) {
        const auto removal = removal_of(each.row.record, now_ms);
        if (removal == Removal::keep) continue;
        if (bytes >= reap_bytes_max || chunks_left == 0) {
            reaped.more = true;
            break;
        }
        const auto chunks = remove_some_chunks(each.row.id, chunks_left);
        if (!chunks) return chunks.error();
        chunks_left -= *chunks;
        if (chunks_left == 0) {  // the record may have more of them
            reaped.more = true;
            break;
        }
        const auto rowid = each.row.rowid;
        if (auto fault = removal == Removal::remove ? remove_row(rowid) : bury_row(each.row)) return *fault;
        bytes += each.bytes;
        ++reaped.records;
    }
    return reaped;
}

StoreResult<std::optional<SqliteRow>> SqliteRecords::find(const RecordId& id) {
    const StatementUse use(sql_.find);
    sql_.find.bind_blob(1, id);
    const int code = sql_.find.step();
    if (code == SQLITE_DONE) return std::optional<SqliteRow>();
    if (code != SQLITE_ROW) return connection_->fault(code);
    return std::optional<SqliteRow>(read_row(sql_.find));
}

StoreResult<bool> SqliteRecords::request_waits(const SqliteRow& found) {
    const StatementUse use(sql_.request_waits);
    sql_.request_waits.bind_blob(1, found.id);
    sql_.request_waits.bind(2, found.record.created_ms);
    const int code = sql_.request_waits.step();
    if (code != SQLITE_ROW && code != SQLITE_DONE) return connection_->fault(code);
    return code == SQLITE_ROW;
}

StoreResult<Record> SqliteRecords::read_record(const RecordId& id, const SqliteRow& found, core::State state,
                                               std::int64_t now_ms) {
    auto record = record_of(id, found.record, state);
    if (!record) return not_applied(StoreError::Kind::unreadable, "the record's fingerprint cannot be read");
    record->now_ms = now_ms;
    if (state != core::State::completed) return std::move(*record);
    const StatementUse use(sql_.response);
    sql_.response.bind(1, found.rowid);
    if (const int code = sql_.response.step(); code != SQLITE_ROW) return connection_->fault(code);
    auto response = decode_head(sql_.response.bytes(0));
    if (!response) return not_applied(StoreError::Kind::unreadable, "the recorded response cannot be read");
    response->body = sql_.response.bytes(1);
    response->chunks = found.chunks;
    response->body_bytes = found.body_bytes;
    record->response = std::make_shared<const core::StoredResponse>(std::move(*response));
    return std::move(*record);
}

std::optional<StoreError> SqliteRecords::write(SqliteStatement& statement) {
    const int code = statement.step();
    if (code == SQLITE_DONE) return std::nullopt;
    return connection_->fault(code);
}

std::optional<StoreError> SqliteRecords::remove_row(std::int64_t rowid) {
    const StatementUse use(sql_.remove);
    sql_.remove.bind(1, rowid);
    return write(sql_.remove);
}

std::optional<StoreError> SqliteRecords::remove_chunks(const RecordId& id) {
    const StatementUse use(sql_.remove_chunks);
    sql_.remove_chunks.bind_blob(1, id);
    return write(sql_.remove_chunks);
}

std::optional<StoreError> SqliteRecords::note_withdrawal(const Delete& operation, std::int64_t now_ms) {
    const StatementUse use(sql_.note_withdrawal);
    sql_.note_withdrawal.bind_blob(1, operation.id);
    sql_.note_withdrawal.bind(2, now_ms);
    sql_.note_withdrawal.bind_text(3, operation.reason);
    return write(sql_.note_withdrawal);
}

std::optional<StoreError> SqliteRecords::forget_old_withdrawals(std::int64_t now_ms) {
    const StatementUse use(sql_.forget_withdrawals);
    sql_.forget_withdrawals.bind(1, now_ms - withdrawal_window.count());
    return write(sql_.forget_withdrawals);
}

StoreResult<std::size_t> SqliteRecords::remove_some_chunks(const RecordId& id, std::size_t limit) {
    const StatementUse use(sql_.remove_some_chunks);
    sql_.remove_some_chunks.bind_blob(1, id);
    sql_.remove_some_chunks.bind(2, static_cast<std::int64_t>(limit));
    if (auto fault = write(sql_.remove_some_chunks)) return *fault;
    return connection_->changes();
}

std::optional<StoreError> SqliteRecords::bury_row(const SqliteRow& row) {
    const StatementUse use(sql_.bury);
    sql_.bury.bind(1, row.rowid);
    sql_.bury.bind(2, forgotten_at(row.record));
    return write(sql_.bury);
}

}  // namespace oncegate::store
