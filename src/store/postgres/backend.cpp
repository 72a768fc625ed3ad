#include "store/postgres/backend.hpp"

#include <algorithm>
#include <optional>
#include <utility>

#include "store/postgres/batch.hpp"
#include "store/postgres/client/connection.hpp"
#include "store/postgres/client/stalled_connections.hpp"
#include "store/postgres/commands.hpp"
#include "store/postgres/sql/parameters.hpp"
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

class PgBackend final : public Backend, private QueryRunner {
 public:
    explicit PgBackend(std::shared_ptr<PgSetup> setup) : setup_(std::move(setup)) {}

    Task<std::vector<OperationResult>> apply(Batch batch) override {
        const auto deadline = steady_clock::now() + setup_->timeout;
        auto view = co_await cached_snapshot(deadline);
        if (!view)
            co_return std::vector<OperationResult>(batch.size(), not_applied(view.error().kind, view.error().detail));
        PgBatch run(batch, std::move(*view), order_);
        const auto connected = co_await ensure_connected(deadline);
        if (!connected) run.give_up(connected.error());
        while (run.has_work()) {
            if (run.wants_view()) {
                auto fresh = co_await read_snapshot(deadline);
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
        order_ = next_strategy(results, order_);
        co_return results;
    }

    BackendWork work() const override { return work_; }

    Task<StoreResult<void>> probe() override {
        const auto view = co_await refresh_snapshot();
        if (!view) co_return view.error();
        co_return StoreResult<void>();
    }

    Task<StoreResult<CommandResult>> run(Command command) override {
        auto view = co_await cached_snapshot(steady_clock::now() + setup_->timeout);
        if (!view) co_return view.error();
        co_return co_await run_command(*this, std::move(*view), std::move(command));
    }

    Task<StoreResult<Invalidations>> invalidations() override {
        const auto reply = co_await execute(query_of(setup_->views.invalidations_text()));
        if (!reply) co_return reply.error();
        co_return read_invalidations(reply->rows);
    }

    Task<StoreResult<Reaped>> reap(std::size_t limit) override {
        auto view = co_await cached_snapshot(steady_clock::now() + setup_->timeout);
        if (!view) co_return view.error();
        if ((*view)->partitions.rotates()) co_return co_await setup_->maintenance.step(*this, std::move(*view));
        auto query = query_of((*view)->statements->reap, {static_cast<std::int64_t>(limit)});
        const auto reply = co_await execute(std::move(query));
        if (!reply) co_return reply.error();
        Reaped reaped;
        reaped.records = static_cast<std::size_t>(read_pg_number(reply->rows, 0, reap_column::records));
        reaped.more = read_pg_bool(reply->rows, 0, reap_column::more);
        co_return reaped;
    }

 private:
    /// What it means when a statement is not answered in time.
    enum class Slow : std::uint8_t { is_a_hang, is_no_sign };

    /// What does not come from a request gets half of its own time, and is given up without a verdict on the server:
    /// claims wait behind it, and will see for themselves.
    Task<StoreResult<PgReply>> execute(PgQuery query) override {
        const auto connected = co_await ensure_connected(steady_clock::now() + setup_->timeout);
        if (!connected) co_return connected.error();
        co_return co_await execute_until(std::move(query), steady_clock::now() + setup_->timeout / 2, Slow::is_no_sign);
    }

    Task<StoreResult<std::shared_ptr<const PartitionSnapshot>>> refresh_snapshot() override {
        return read_snapshot(steady_clock::now() + setup_->timeout);
    }

    /// What the generations are, as far as this process knows; it has to ask once.
    Task<StoreResult<std::shared_ptr<const PartitionSnapshot>>> cached_snapshot(PgDeadline deadline) {
        auto known = setup_->views.latest();
        if (known) co_return std::move(known);
        co_return co_await read_snapshot(deadline);
    }

    Task<StoreResult<std::shared_ptr<const PartitionSnapshot>>> read_snapshot(PgDeadline deadline) {
        const auto connected = co_await ensure_connected(deadline);
        if (!connected) co_return connected.error();
        const auto reply = co_await execute_until(query_of(setup_->views.partitions_text()), deadline, Slow::is_a_hang);
        if (!reply) co_return reply.error();
        const auto partitions = read_partitions(reply->rows);
        if (!partitions) co_return partitions.error();
        co_return setup_->views.learn(*partitions);
    }

    /// One statement outside any batch.
    Task<StoreResult<PgReply>> execute_until(PgQuery query, PgDeadline deadline, Slow slow) {
        std::vector<PgQuery> queries;
        queries.push_back(std::move(query));
        auto replies = co_await exchange(queries, deadline, slow);
        if (replies.broken) co_return *replies.broken;
        auto& reply = replies.known.front();
        if (!reply.error) co_return std::move(reply);
        if (recovery_action(reply.error->sqlstate) == RecoveryAction::reconnect) connection_.reset();
        co_return to_store_error(*reply.error);
    }

    Task<PgReplies> exchange(const std::vector<PgQuery>& queries, PgDeadline deadline, Slow slow) {
        work_.statements += queries.size();
        ++work_.round_trips;
        auto server = connection_->server();
        auto replies = co_await connection_->exchange(queries, deadline);
        if (!replies.broken) co_return replies;
        const bool hangs = replies.broken->kind == StoreError::Kind::timeout;
        if (hangs) stalled_.add(std::move(*connection_));
        connection_.reset();
        if (hangs && slow == Slow::is_a_hang) {
            // It would let the next batch hang too; and it may be a primary that has been replaced without its knowing.
            record_failure(*replies.broken);
            const auto next = (server + 1) % setup_->address.servers()->size();
            setup_->server.compare_exchange_strong(server, next);  // unless somebody else has found the new one
        }
        co_return replies;
    }

    /// Connects unless the connection stands; the fault when it cannot be used now.
    Task<StoreResult<void>> ensure_connected(PgDeadline deadline) {
        const bool leads_elsewhere = connection_ && connection_->server() != setup_->server;
        if (connection_ && (leads_elsewhere || !connection_->is_alive())) connection_.reset();
        if (connection_) co_return StoreResult<void>();
        const auto now = steady_clock::now();
        if (failures_ > 0 && now < retry_at_) co_return last_error_;
        if (stalled_.full()) {
            record_failure(not_applied(StoreError::Kind::unreachable,
                                       "the database still has not answered what it was asked before"));
            co_return last_error_;
        }
        auto limit = deadline;
        if (failures_ > 0) limit = std::min(deadline, now + first_retry_limit * (1 << std::min(failures_ - 1, 8U)));
        const auto servers = setup_->address.servers();
        auto connected = co_await PgConnection::connect(*servers, setup_->server, limit);
        if (!connected) {
            record_failure(connected.error());
            co_return last_error_;
        }
        failures_ = 0;
        connection_.emplace(std::move(*connected));
        setup_->server = connection_->server();
        co_return StoreResult<void>();
    }

    void record_failure(const StoreError& fault) {
        ++failures_;
        last_error_ = not_applied(StoreError::Kind::unreachable, fault.detail);
        retry_at_ = steady_clock::now() + retry_pause;
    }

    std::shared_ptr<PgSetup> setup_;
    std::optional<PgConnection> connection_;
    StalledConnections stalled_;
    BackendWork work_;
    ClaimStrategy order_ = ClaimStrategy::try_first;  ///< of the next batch
    unsigned failures_ = 0;                           ///< in a row
    steady_clock::time_point retry_at_;
    StoreError last_error_;
};

}  // namespace

std::unique_ptr<Backend> make_pg_backend(std::shared_ptr<PgSetup> setup) {
    return std::make_unique<PgBackend>(std::move(setup));
}

}  // namespace oncegate::store
