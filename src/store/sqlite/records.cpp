#include "store/sqlite/records.hpp"

#include <utility>
#include <vector>

#include "store/record_codec.hpp"

namespace oncegate::store {

StoreResult<SqliteRecords> SqliteRecords::prepare(SqliteConnection& connection) {
    auto statements = SqliteStatements::prepare(connection);
    if (!statements) return statements.error();
    return SqliteRecords(connection, std::move(*statements));
}

CallResult SqliteRecords::apply(const Call& operation, std::int64_t now_ms) {
    const auto dispatch = [&]<class C>([[maybe_unused]] const C& alternative) -> CallResult {
        if constexpr (C::is_batched)
            return run(alternative, now_ms);
        else
            return not_applied(StoreError::Kind::rejected, "the call cannot be part of a batch");
    };
    return std::visit(dispatch, operation);
}

CallResult SqliteRecords::run(const Claim& operation, std::int64_t now_ms) {
    auto found = find(operation.id);
    if (!found) return found.error();
    auto fingerprint = encode_fingerprint(operation.fingerprint);
    const StoredRecord* previous = *found ? &(*found)->record : nullptr;
    const auto decision = decide_claim(previous, operation, fingerprint, now_ms);
    if (decision == ClaimDecision::existing) {
        const auto state = effective_state(*previous, now_ms).value_or(core::State::tombstone);
        auto record = read_record(operation.id, **found, state, now_ms);
        if (!record) return record.error();
        return ClaimOutcome(std::move(*record));
    }
    if (decision == ClaimDecision::repeat) return ClaimOutcome(make_claimed(decision, *previous));
    const auto row = begin_attempt(previous, decision, operation, std::move(fingerprint), now_ms);
    if (operation.request && (row.attempt == 1 || operation.request->acknowledged)) {
        // Store the request first, so that the record is unchanged if the request is rejected as too large.
        if (const auto stored = store_request(operation, row); !stored) return stored.error();
    }
    if (const auto stored = store_attempt(operation.id, row, *found); !stored) return stored.error();
    return ClaimOutcome(make_claimed(decision, row));
}

StoreResult<std::size_t> SqliteRecords::store_request(const Claim& operation, const StoredRecord& row) {
    const auto& request = *operation.request;
    auto stored = db_->execute(sql_.insert_contents, operation.id, Blob{request.head}, Blob{request.body});
    if (!stored) return stored;
    auto& statement = row.attempt == 1 ? sql_.insert_request : sql_.upsert_request;
    return db_->execute(statement, operation.id, row.created_ms, row.created_ms + request.after.count(),
                        Blob{request.entity}, Blob{request.sequence}, request.acknowledged);
}

StoreResult<std::size_t> SqliteRecords::store_attempt(const RecordId& id, const StoredRecord& row,
                                                      const std::optional<SqliteRow>& previous) {
    const auto write = [&](SqliteStatement& statement, const auto& key) {
        return db_->execute(statement, row.route, row.attempt, row.owner, Blob{row.fingerprint}, row.created_ms,
                            row.lease_until_ms, row.expires_ms, row.tombstone_until_ms, row.due_ms, row.trace.trace(),
                            key, Blob{row.summary});
    };
    if (!previous) return write(sql_.insert, id);
    // A takeover keeps the chunks, because the earlier attempt can own the record again (MarkUnknown::restore_attempt).
    if (auto replaced = write(sql_.replace, previous->rowid); !replaced || row.attempt > 1) return replaced;
    return db_->execute(sql_.remove_other_chunks, id, row.owner);
}

template <class OwnerOperation, class Write>
CallResult SqliteRecords::fenced_write(const OwnerOperation& operation, Write write) {
    const auto found = find(operation.token.id);
    if (!found) return found.error();
    const auto transition = transition_for(operation, *found ? &(*found)->record : nullptr);
    if (transition != Transition::write) return write_result(transition);
    if (const auto written = write(**found); !written) return written.error();
    return WriteResult::applied;
}

CallResult SqliteRecords::run(const Complete& operation, std::int64_t now_ms) {
    const bool replayable = operation.state == core::State::completed;
    if (replayable && !operation.response)
        return not_applied(StoreError::Kind::rejected, "a completed record requires a response");
    return fenced_write(operation, [&](const SqliteRow& row) {
        const auto write = [&](std::uint32_t chunks, std::uint64_t body_bytes, const auto& head, const auto& body) {
            return db_->execute(sql_.complete, row.rowid, static_cast<std::int64_t>(operation.state), now_ms,
                                operation.reason, chunks, static_cast<std::int64_t>(body_bytes), head, body,
                                operation.by == Complete::By::upstream);
        };
        if (!replayable) return write(0, 0, std::nullopt, std::nullopt);
        const auto& response = *operation.response;
        return write(response.chunks, response.body_bytes, Blob{encode_head(response)}, Blob{response.body});
    });
}

CallResult SqliteRecords::run(const Release& operation, std::int64_t) {
    return fenced_write(operation, [&](const SqliteRow& row) { return remove_with_chunks(row); });
}

CallResult SqliteRecords::run(const MarkUnknown& operation, std::int64_t now_ms) {
    return fenced_write(operation, [&](const SqliteRow& row) {
        const auto next = marked_unknown(row.record, operation, now_ms);
        return db_->execute(sql_.mark_unknown, row.rowid, next.reason, next.lease_until_ms, next.owner, next.attempt);
    });
}

CallResult SqliteRecords::run(const Renew& operation, std::int64_t now_ms) {
    return fenced_write(operation, [&](const SqliteRow& row) {
        return db_->execute(sql_.renew, row.rowid, now_ms + operation.lease.count());
    });
}

CallResult SqliteRecords::run(const PutChunk& operation, std::int64_t) {
    return fenced_write(operation, [&](const SqliteRow& row) {
        return db_->execute(sql_.put_chunk, row.id, operation.token.owner, operation.index, Blob{operation.bytes});
    });
}

CallResult SqliteRecords::run(const Lookup& operation, std::int64_t now_ms) {
    const auto found = find(operation.id);
    if (!found) return found.error();
    if (!*found) return std::optional<Record>();
    const auto state = effective_state((*found)->record, now_ms);
    if (!state) return std::optional<Record>();
    auto record = read_record(operation.id, **found, *state, now_ms);
    if (!record) return record.error();
    return std::optional<Record>(std::move(*record));
}

CallResult SqliteRecords::run(const GetChunk& operation, std::int64_t) {
    const auto read = [](const SqliteStatement& row) { return std::string(row.bytes(0)); };
    auto chunk =
        db_->query_one(sql_.get_chunk, read, operation.id, operation.attempt, operation.index, operation.created_ms);
    if (!chunk) return chunk.error();
    return std::move(*chunk);
}

CallResult SqliteRecords::run(const Delete& operation, std::int64_t now_ms) {
    const auto found = find(operation.id);
    if (!found) return found.error();
    const auto transition = transition_for(operation, *found ? &(*found)->record : nullptr, now_ms);
    if (transition == Transition::stale) return WriteResult::stale;
    if (transition == Transition::write) {
        if (operation.unless_delivery_pending) {
            const auto read = [](const SqliteStatement& row) { return row.integer(0); };
            const auto pending =
                db_->query_one(sql_.find_pending_request, read, operation.id, (*found)->record.created_ms);
            if (!pending) return pending.error();
            if (pending->has_value()) return WriteResult::stale;
        }
        if (const auto result = remove_with_chunks(**found); !result) return result.error();
    }
    if (const auto result = db_->execute(sql_.add_invalidation, operation.id, now_ms, operation.reason); !result)
        return result.error();
    return WriteResult::applied;
}

StoreResult<Invalidations> SqliteRecords::invalidations(std::int64_t now_ms) {
    Invalidations result;
    result.now_ms = now_ms;
    const StatementUse use(sql_.invalidations, now_ms - invalidation_window.count(),
                           static_cast<std::int64_t>(invalidations_listed_max + 1));
    int code = sql_.invalidations.step();
    for (; code == SQLITE_ROW; code = sql_.invalidations.step()) {
        result.schema_version = sql_.invalidations.integer(0);
        if (sql_.invalidations.is_null(1)) continue;  // This row carries only the schema version.
        Invalidation invalidation;
        copy_into(invalidation.id, sql_.invalidations.bytes(1));
        invalidation.at_ms = sql_.invalidations.integer(2);
        result.listed.push_back(invalidation);
    }
    if (code != SQLITE_DONE) return db_->error(code);
    result.too_many = result.listed.size() > invalidations_listed_max;
    if (result.too_many) result.listed.clear();
    return result;
}

StoreResult<Reaped> SqliteRecords::reap(const Reap& command, std::int64_t now_ms) {
    if (const auto result = db_->execute(sql_.purge_invalidations, now_ms - invalidation_window.count()); !result)
        return result.error();
    struct Due {
        SqliteRow row;
        std::uint64_t bytes;  ///< body bytes that are deleted with the row, excluding chunks
    };
    const auto read = [](const SqliteStatement& statement) {
        Due next{read_row(statement), static_cast<std::uint64_t>(statement.integer(row_columns_count))};
        if (next.row.chunks == 0) next.bytes += next.row.body_bytes;
        return next;
    };
    const auto cutoff_ms = now_ms - command.grace.count();
    const auto due = db_->query_all(sql_.due, read, cutoff_ms, static_cast<std::int64_t>(command.limit));
    if (!due) return due.error();
    Reaped reaped;
    reaped.more = due->size() == command.limit;
    std::size_t chunks_left = reap_chunks_max;
    std::uint64_t bytes = 0;
    for (const auto& candidate : *due) {
        const auto removal = decide_removal(candidate.row.record, cutoff_ms);
        if (removal == Removal::keep) continue;
        if (bytes >= reap_bytes_max || chunks_left == 0) {
            reaped.more = true;
            break;
        }
        const auto chunks =
            db_->execute(sql_.remove_some_chunks, candidate.row.id, static_cast<std::int64_t>(chunks_left));
        if (!chunks) return chunks.error();
        chunks_left -= *chunks;
        if (chunks_left == 0) {  // The record may have more chunks.
            reaped.more = true;
            break;
        }
        const auto rowid = candidate.row.rowid;
        const auto removed = removal == Removal::remove
                                 ? db_->execute(sql_.remove, rowid)
                                 : db_->execute(sql_.make_tombstone, rowid, purge_at(candidate.row.record));
        if (!removed) return removed.error();
        bytes += candidate.bytes;
        ++reaped.records;
    }
    return reaped;
}

StoreResult<std::optional<SqliteRow>> SqliteRecords::find(const RecordId& id) {
    return db_->query_one(sql_.find, read_row, id);
}

StoreResult<Record> SqliteRecords::read_record(const RecordId& id, const SqliteRow& found, core::State state,
                                               std::int64_t now_ms) {
    auto record = make_record(id, found.record, state);
    if (!record) return not_applied(StoreError::Kind::unreadable, "cannot decode the record's fingerprint");
    record->now_ms = now_ms;
    if (state != core::State::completed) return std::move(*record);
    const StatementUse use(sql_.response, found.rowid);
    if (const int code = sql_.response.step(); code != SQLITE_ROW) return db_->error(code);
    auto response = decode_head(sql_.response.bytes(0));
    if (!response) return not_applied(StoreError::Kind::unreadable, "cannot decode the recorded response");
    response->body = sql_.response.bytes(1);
    response->chunks = found.chunks;
    response->body_bytes = found.body_bytes;
    record->response = std::make_shared<const core::StoredResponse>(std::move(*response));
    return std::move(*record);
}

StoreResult<std::size_t> SqliteRecords::remove_with_chunks(const SqliteRow& row) {
    if (auto removed = db_->execute(sql_.remove, row.rowid); !removed) return removed;
    return db_->execute(sql_.remove_chunks, row.id);
}

}  // namespace oncegate::store
