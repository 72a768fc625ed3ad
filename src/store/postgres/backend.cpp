#include "store/postgres/backend.hpp"

#include <algorithm>
#include <optional>
#include <utility>

#include "store/postgres/batch.hpp"
#include "store/postgres/client/connection.hpp"
#include "store/postgres/client/stalled_connections.hpp"
#include "store/postgres/commands.hpp"
#include "store/postgres/sql/rows.hpp"

namespace oncegate::store {
namespace {

using std::chrono::steady_clock;

/// While the database is known to be down, operations fail at once, and only one in this long finds out whether it is
/// back.
constexpr milliseconds retry_pause{200};

/// The first attempt to come back gets this long, each further one twice as much, up to store.timeout: an outage must
/// not make requests queue, and a database that takes long to connect must be reached in the end.
constexpr milliseconds first_retry_limit{250};

class PgBackend final : public Backend, private PgAsking {
 public:
    explicit PgBackend(std::shared_ptr<PgSetup> setup) : setup_(std::move(setup)) {}

    Task<std::vector<OperationResult>> apply(Batch batch) override {
        const auto deadline = steady_clock::now() + setup_->timeout;
        auto view = co_await first_view(deadline);
        if (!view) co_return std::vector<OperationResult>(batch.size(), OperationResult(not_applied(view.error())));
        PgBatch run(batch, std::move(*view), order_);
        const auto down = co_await ensure_connected(deadline);
        if (down) run.give_up(*down);
        while (run.has_work()) {
            if (run.wants_view()) {
                auto fresh = co_await read_view(deadline);
                if (!fresh) {
                    run.give_up(fresh.error());
                    break;
                }
                run.use(std::move(*fresh));
            }
            const auto queries = run.next_round();
            const auto replies = co_await exchange(queries, deadline, Slow::is_a_hang);
            run.take(replies);
            if (replies.broken) run.give_up(*replies.broken);
        }
        if (run.wants_reconnect()) connection_.reset();
        auto results = run.results();
        order_ = next_order(results, order_);
        co_return results;
    }

    BackendWork work() const override { return work_; }

    Task<std::string> probe() override {
        const auto view = co_await look();
        co_return view ? std::string() : view.error().detail;
    }

    Task<StoreResult<CommandResult>> run(Command errand) override {
        auto view = co_await first_view(steady_clock::now() + setup_->timeout);
        if (!view) co_return view.error();
        co_return co_await run_errand(*this, std::move(*view), std::move(errand));
    }

    Task<StoreResult<Invalidations>> withdrawn() override {
        const auto reply = co_await ask(plain_query(setup_->views.withdrawn_text()));
        if (!reply) co_return reply.error();
        co_return read_withdrawals(reply->rows);
    }

    Task<StoreResult<Reaped>> reap(std::size_t limit) override {
        auto view = co_await first_view(steady_clock::now() + setup_->timeout);
        if (!view) co_return view.error();
        if ((*view)->generations.turns()) co_return co_await setup_->keeper.step(*this, std::move(*view));
        auto query = plain_query((*view)->statements->reap, {static_cast<std::int64_t>(limit)});
        const auto reply = co_await ask(std::move(query));
        if (!reply) co_return reply.error();
        Reaped reaped;
        reaped.records = static_cast<std::size_t>(read_pg_number(reply->rows, 0, reap_column::records));
        reaped.more = read_pg_bool(reply->rows, 0, reap_column::more);
        co_return reaped;
    }

 private:
    /// What it means when a statement is not answered in time.
    enum class Slow : std::uint8_t { is_a_hang, is_no_sign };

    static StoreError not_applied(StoreError fault) {
        fault.certainty = StoreError::Certainty::not_applied;
        return fault;
    }

    /// What does not come from a request gets half of its own time, and is given up without a verdict on the server:
    /// claims wait behind it, and will see for themselves.
    Task<StoreResult<PgReply>> ask(PgQuery query) override {
        const auto down = co_await ensure_connected(steady_clock::now() + setup_->timeout);
        if (down) co_return *down;
        co_return co_await ask_by(std::move(query), steady_clock::now() + setup_->timeout / 2, Slow::is_no_sign);
    }

    Task<StoreResult<std::shared_ptr<const PgView>>> look() override {
        co_return co_await read_view(steady_clock::now() + setup_->timeout);
    }

    /// What the generations are, as far as this process knows; it has to ask once.
    Task<StoreResult<std::shared_ptr<const PgView>>> first_view(PgDeadline deadline) {
        auto known = setup_->views.latest();
        if (known) co_return std::move(known);
        co_return co_await read_view(deadline);
    }

    Task<StoreResult<std::shared_ptr<const PgView>>> read_view(PgDeadline deadline) {
        const auto down = co_await ensure_connected(deadline);
        if (down) co_return *down;
        const auto reply = co_await ask_by(plain_query(setup_->views.generations_text()), deadline, Slow::is_a_hang);
        if (!reply) co_return reply.error();
        const auto generations = read_generations(reply->rows);
        if (!generations) co_return generations.error();
        co_return setup_->views.learn(*generations);
    }

    /// One statement outside any batch.
    Task<StoreResult<PgReply>> ask_by(PgQuery query, PgDeadline deadline, Slow slow) {
        std::vector<PgQuery> queries;
        queries.push_back(std::move(query));
        auto replies = co_await exchange(queries, deadline, slow);
        if (replies.broken) co_return *replies.broken;
        auto& reply = replies.known.front();
        if (!reply.error) co_return std::move(reply);
        if (remedy_of(reply.error->sqlstate) == PgRemedy::reconnect) connection_.reset();
        co_return fault_of(*reply.error);
    }

    Task<PgReplies> exchange(const std::vector<PgQuery>& queries, PgDeadline deadline, Slow slow) {
        work_.statements += queries.size();
        ++work_.round_trips;
        auto server = connection_->server();
        auto replies = co_await connection_->exchange(queries, deadline);
        if (!replies.broken) co_return replies;
        const bool hangs = replies.broken->kind == StoreError::Kind::timeout;
        if (hangs) hung_.add(std::move(*connection_));
        connection_.reset();
        if (hangs && slow == Slow::is_a_hang) {
            // It would let the next batch hang too; and it may be a primary that has been replaced without its knowing.
            note_failure(*replies.broken);
            const auto next = (server + 1) % setup_->address.servers()->size();
            setup_->server.compare_exchange_strong(server, next);  // unless somebody else has found the new one
        }
        co_return replies;
    }

    /// Connects unless the connection stands; the fault when it cannot be used now.
    Task<std::optional<StoreError>> ensure_connected(PgDeadline deadline) {
        const bool leads_elsewhere = connection_ && connection_->server() != setup_->server;
        if (connection_ && (leads_elsewhere || !connection_->still_there())) connection_.reset();
        if (connection_) co_return std::nullopt;
        const auto now = steady_clock::now();
        if (failures_ > 0 && now < retry_at_) co_return last_fault_;
        if (hung_.full()) {
            note_failure(StoreError{StoreError::Kind::unreachable, StoreError::Certainty::not_applied,
                                    "the database still has not answered what it was asked before"});
            co_return last_fault_;
        }
        auto limit = deadline;
        if (failures_ > 0) limit = std::min(deadline, now + first_retry_limit * (1 << std::min(failures_ - 1, 8U)));
        const auto servers = setup_->address.servers();
        auto connected = co_await PgConnection::connect(*servers, setup_->server, limit);
        if (!connected) {
            note_failure(connected.error());
            co_return last_fault_;
        }
        failures_ = 0;
        connection_.emplace(std::move(*connected));
        setup_->server = connection_->server();
        co_return std::nullopt;
    }

    void note_failure(const StoreError& fault) {
        ++failures_;
        last_fault_ = fault;
        last_fault_.kind = StoreError::Kind::unreachable;
        last_fault_.certainty = StoreError::Certainty::not_applied;
        retry_at_ = steady_clock::now() + retry_pause;
    }

    std::shared_ptr<PgSetup> setup_;
    std::optional<PgConnection> connection_;
    PgHung hung_;
    BackendWork work_;
    PgClaimOrder order_ = PgClaimOrder::try_first;  ///< of the next batch
    unsigned failures_ = 0;                         ///< in a row
    steady_clock::time_point retry_at_;
    StoreError last_fault_;
};

}  // namespace

std::unique_ptr<Backend> make_pg_backend(std::shared_ptr<PgSetup> setup) {
    return std::make_unique<PgBackend>(std::move(setup));
}

}  // namespace oncegate::store
