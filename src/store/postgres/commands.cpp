#include "store/postgres/commands.hpp"

#include <string>
#include <utility>
#include <vector>

#include "store/legacy_reasons.hpp"
#include "store/postgres/listing.hpp"
#include "store/postgres/sql/rows.hpp"

namespace oncegate::store {
namespace {

using Answer = StoreResult<CommandResult>;

/// Beyond every time in a record, and within what the database can hold: the year 9999.
constexpr std::int64_t far_future_ms = 253'370'764'800'000;

/// Whether a statement changed what it was to change.
Answer change_of(const StoreResult<PgReply>& reply) {
    if (!reply) return reply.error();
    return CommandResult(PQntuples(reply->rows.get()) > 0 ? WriteResult::applied : WriteResult::stale);
}

std::string blob(const PgReply& reply, int row, int column) { return std::string(pg_bytes(reply.rows, row, column)); }

DueRequest read_due(const PgReply& reply, int row) {
    DueRequest due;
    due.id = read_pg_id(reply.rows, row, due_column::id);
    due.created_ms = read_pg_ms(reply.rows, row, due_column::created_at);
    due.route = blob(reply, row, due_column::route);
    due.tries = static_cast<std::uint32_t>(read_pg_number(reply.rows, row, due_column::tries));
    due.request.entity = blob(reply, row, due_column::entity);
    due.request.sequence = blob(reply, row, due_column::sequence);
    due.request.head = blob(reply, row, due_column::head);
    due.request.body = blob(reply, row, due_column::body);
    return due;
}

DeliveryStatus read_status(const PgReply& reply, int row) {
    DeliveryStatus status;
    status.id = read_pg_id(reply.rows, row, kept_column::id);
    status.created_ms = read_pg_ms(reply.rows, row, kept_column::created_at);
    status.route = blob(reply, row, kept_column::route);
    status.tries = static_cast<std::uint32_t>(read_pg_number(reply.rows, row, kept_column::tries));
    status.given_up = read_pg_bool(reply.rows, row, kept_column::given_up);
    status.due_ms = read_pg_ms(reply.rows, row, kept_column::due_at);
    status.reason = blob(reply, row, kept_column::reason);
    status.maybe_executed = read_pg_bool(reply.rows, row, kept_column::maybe_executed) ||
                            status.reason.starts_with(legacy_maybe_executed_prefix);
    status.missing_route_count =
        static_cast<std::uint32_t>(read_pg_number(reply.rows, row, kept_column::missing_route_count));
    return status;
}

template <class Item>
std::vector<Item> read_all(const PgReply& reply, Item (*read)(const PgReply&, int)) {
    std::vector<Item> items;
    for (int row = 0; row < PQntuples(reply.rows.get()); ++row) items.push_back(read(reply, row));
    return items;
}

/// One errand. Lives as long as it takes.
class PgErrand {
 public:
    PgErrand(PgAsking& database, std::shared_ptr<const PgView> view) : database_(database), view_(std::move(view)) {}

    Task<Answer> run(DequeueDue errand) {
        const auto except = between_lines(errand.except);
        const auto until_ms = errand.until_ms.value_or(far_future_ms);
        auto query = query_of(sql().take_due, {static_cast<std::int64_t>(errand.limit), errand.hold_for,
                                               PgValue::text(except), errand.from_ms, until_ms});
        const auto reply = co_await database_.ask(std::move(query));
        if (!reply) co_return reply.error();
        co_return CommandResult(read_all(*reply, read_due));
    }

    Task<Answer> run(FindScanBound errand) {
        auto query = query_of(sql().look_ahead, {errand.from_ms, static_cast<std::int64_t>(errand.places)});
        const auto reply = co_await database_.ask(std::move(query));
        if (!reply) co_return reply.error();
        FindScanBound::Answer due_ms;
        if (PQntuples(reply->rows.get()) > 0) due_ms = read_pg_ms(reply->rows, 0, 0);
        co_return CommandResult(due_ms);
    }

    Task<Answer> run(Reschedule errand) {
        const std::int64_t after_ms = errand.after ? errand.after->count() : -1;
        const std::int64_t anew = errand.tries == Reschedule::Tries::begin_anew ? 1 : 0;
        const std::int64_t unless_given_up = errand.unless_given_up ? 1 : 0;
        auto query =
            query_of(sql().postpone, {errand.id, errand.created_ms, after_ms, PgValue::text(stored_reason(errand)),
                                      anew, std::int64_t{errand.attempt}, unless_given_up,
                                      std::int64_t{errand.maybe_executed}, std::int64_t{errand.missing_route_count}});
        const auto reply = co_await database_.ask(std::move(query));
        co_return change_of(reply);
    }

    Task<Answer> run(DropRequest errand) {
        auto query = query_of(sql().drop_request, {errand.id, errand.created_ms});
        const auto reply = co_await database_.ask(std::move(query));
        if (!reply) co_return reply.error();
        co_return CommandResult(WriteResult::applied);
    }

    Task<Answer> run(FindRequest errand) {
        auto query = query_of(sql().find_request, {errand.id});
        const auto reply = co_await database_.ask(std::move(query));
        if (!reply) co_return reply.error();
        std::optional<DeliveryStatus> found;
        if (PQntuples(reply->rows.get()) > 0) found = read_status(*reply, 0);
        co_return CommandResult(std::move(found));
    }

    Task<Answer> run(ListDeadLetters errand) {
        const auto after = errand.after ? std::string(errand.after->begin(), errand.after->end()) : std::string();
        auto query = query_of(sql().list_given_up, {PgValue::blob(after), static_cast<std::int64_t>(errand.limit)});
        const auto reply = co_await database_.ask(std::move(query));
        if (!reply) co_return reply.error();
        co_return CommandResult(read_all(*reply, read_status));
    }

    /// Looks who has the turn, whether that one is still at it, and puts our name in its place: the last step fails
    /// when somebody was quicker, so no lock is held between them.
    Task<Answer> run(LockEntity errand) {
        auto question = query_of(sql().turn_of, {errand.entity});
        const auto turn = co_await database_.ask(std::move(question));
        if (!turn) co_return turn.error();
        std::string holder;
        if (PQntuples(turn->rows.get()) > 0) {
            if (blob(*turn, 0, 0) > errand.sequence) co_return CommandResult(LockEntity::Turn::overtaken);
            holder = blob(*turn, 0, 1);
        }
        const std::string ours(errand.id.begin(), errand.id.end());
        if (!holder.empty() && holder != ours) {
            auto query = query_of(sql().is_running, {PgValue::blob(holder)});
            const auto running = co_await database_.ask(std::move(query));
            if (!running) co_return running.error();
            if (read_pg_bool(running->rows, 0, 0)) co_return CommandResult(LockEntity::Turn::busy);
        }
        auto query = query_of(sql().take_turn, {errand.entity, PgValue::blob(errand.sequence), errand.id,
                                                PgValue::blob(holder), errand.remember});
        const auto taken = co_await database_.ask(std::move(query));
        if (!taken) co_return taken.error();
        const bool ours_now = PQntuples(taken->rows.get()) > 0;
        co_return CommandResult(ours_now ? LockEntity::Turn::taken : LockEntity::Turn::busy);
    }

    Task<Answer> run(AdvanceSequence errand) {
        auto query = query_of(sql().note_delivered, {errand.entity, PgValue::blob(errand.sequence), errand.remember});
        const auto reply = co_await database_.ask(std::move(query));
        co_return change_of(reply);
    }

    Task<Answer> run(PutCheckpoint errand) {
        auto query = query_of(sql().put_checkpoint,
                              {errand.hold.id, errand.hold.owner, std::int64_t{errand.hold.attempt},
                               PgValue::text(errand.checkpoint.name), PgValue::text(errand.checkpoint.state)});
        const auto reply = co_await database_.ask(std::move(query));
        co_return change_of(reply);
    }

    Task<Answer> run(GetCheckpoint errand) {
        auto query = query_of(sql().get_checkpoint, {errand.id, errand.created_ms});
        const auto reply = co_await database_.ask(std::move(query));
        if (!reply) co_return reply.error();
        std::optional<Checkpoint> found;
        if (PQntuples(reply->rows.get()) > 0) found = Checkpoint{blob(*reply, 0, 0), blob(*reply, 0, 1)};
        co_return CommandResult(std::move(found));
    }

    Task<Answer> run(ListRecords errand) {
        auto page = co_await list_records(database_, *view_, std::move(errand));
        if (!page) co_return page.error();
        co_return CommandResult(std::move(*page));
    }

 private:
    const PgErrandStatements& sql() const { return view_->statements->errands; }

    PgAsking& database_;
    std::shared_ptr<const PgView> view_;
};

}  // namespace

Task<Answer> run_errand(PgAsking& database, std::shared_ptr<const PgView> view, Command errand) {
    PgErrand one(database, std::move(view));
    auto work = std::visit([&one](auto& what) { return one.run(std::move(what)); }, errand);
    co_return co_await std::move(work);
}

}  // namespace oncegate::store
