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

/// The minimum time between connection attempts while the database is down. Operations in between fail immediately.
constexpr milliseconds reconnect_delay{200};

/// The timeout of the first reconnection attempt. It is short so that requests do not queue during an outage. It
/// doubles after each failure, up to store.timeout, so that a slow connection eventually succeeds.
constexpr milliseconds first_reconnect_timeout{250};

class PgBackend final : public Backend, private QueryRunner {
 public:
    explicit PgBackend(std::shared_ptr<PgSetup> setup) : setup_(std::move(setup)) {}

    Task<std::vector<OperationResult>> apply(Batch batch) override {
        const auto deadline = steady_clock::now() + setup_->timeout;
        auto snapshot = co_await cached_snapshot(deadline);
        if (!snapshot)
            co_return std::vector<OperationResult>(batch.size(),
                                                   not_applied(snapshot.error().kind, snapshot.error().detail));
        PgBatch execution(batch, std::move(*snapshot), strategy_);
        const auto connected = co_await ensure_connected(deadline);
        if (!connected) execution.fail_remaining(connected.error());
        while (execution.has_work()) {
            if (execution.needs_snapshot()) {
                auto fresh = co_await read_snapshot(deadline);
                if (!fresh) {
                    execution.fail_remaining(fresh.error());
                    break;
                }
                execution.set_snapshot(std::move(*fresh));
            }
            const auto queries = execution.next_round();
            const auto replies = co_await exchange(queries, deadline, OnTimeout::fail_over);
            execution.handle_replies(replies);
            if (replies.connection_error) execution.fail_remaining(*replies.connection_error);
        }
        if (execution.needs_reconnect()) connection_.reset();
        auto results = execution.results();
        strategy_ = next_strategy(results, strategy_);
        co_return results;
    }

    BackendWork work() const override { return work_; }

    Task<StoreResult<void>> probe() override {
        const auto snapshot = co_await refresh_snapshot();
        if (!snapshot) co_return snapshot.error();
        co_return StoreResult<void>();
    }

    Task<StoreResult<CommandResult>> run(Command command) override {
        auto snapshot = co_await cached_snapshot(steady_clock::now() + setup_->timeout);
        if (!snapshot) co_return snapshot.error();
        co_return co_await run_command(*this, std::move(*snapshot), std::move(command));
    }

    Task<StoreResult<Invalidations>> invalidations() override {
        const auto reply = co_await execute(make_query(setup_->statement_cache.invalidations_text()));
        if (!reply) co_return reply.error();
        co_return read_invalidations(reply->rows);
    }

    Task<StoreResult<Reaped>> reap(std::size_t limit) override {
        auto snapshot = co_await cached_snapshot(steady_clock::now() + setup_->timeout);
        if (!snapshot) co_return snapshot.error();
        if ((*snapshot)->partitions.rotates()) co_return co_await setup_->maintenance.step(*this, std::move(*snapshot));
        auto query = make_query((*snapshot)->statements->reap, {static_cast<std::int64_t>(limit)});
        const auto reply = co_await execute(std::move(query));
        if (!reply) co_return reply.error();
        Reaped reaped;
        reaped.records = static_cast<std::size_t>(read_pg_number(reply->rows, 0, reap_column::records));
        reaped.more = read_pg_bool(reply->rows, 0, reap_column::more);
        co_return reaped;
    }

 private:
    /// Whether a statement timeout counts as a failure of the server.
    enum class OnTimeout : std::uint8_t { fail_over, keep_server };

    /// Runs a command or maintenance statement. It gets only half of store.timeout, because claims wait behind it. A
    /// timeout does not cause a failover; if the server is unresponsive, the next batch detects that.
    Task<StoreResult<PgReply>> execute(PgQuery query) override {
        const auto connected = co_await ensure_connected(steady_clock::now() + setup_->timeout);
        if (!connected) co_return connected.error();
        co_return co_await execute_until(std::move(query), steady_clock::now() + setup_->timeout / 2,
                                         OnTimeout::keep_server);
    }

    Task<StoreResult<std::shared_ptr<const PartitionSnapshot>>> refresh_snapshot() override {
        return read_snapshot(steady_clock::now() + setup_->timeout);
    }

    /// Returns the latest known partition snapshot. Queries the database only if the process has none yet.
    Task<StoreResult<std::shared_ptr<const PartitionSnapshot>>> cached_snapshot(PgDeadline deadline) {
        auto latest = setup_->statement_cache.latest();
        if (latest) co_return std::move(latest);
        co_return co_await read_snapshot(deadline);
    }

    Task<StoreResult<std::shared_ptr<const PartitionSnapshot>>> read_snapshot(PgDeadline deadline) {
        const auto connected = co_await ensure_connected(deadline);
        if (!connected) co_return connected.error();
        const auto reply = co_await execute_until(make_query(setup_->statement_cache.partitions_text()), deadline,
                                                  OnTimeout::fail_over);
        if (!reply) co_return reply.error();
        const auto partitions = read_partitions(reply->rows);
        if (!partitions) co_return partitions.error();
        co_return setup_->statement_cache.update(*partitions);
    }

    /// Runs one statement outside a batch.
    Task<StoreResult<PgReply>> execute_until(PgQuery query, PgDeadline deadline, OnTimeout on_timeout) {
        std::vector<PgQuery> queries;
        queries.push_back(std::move(query));
        auto replies = co_await exchange(queries, deadline, on_timeout);
        if (replies.connection_error) co_return *replies.connection_error;
        auto& reply = replies.received.front();
        if (!reply.error) co_return std::move(reply);
        if (recovery_action(reply.error->sqlstate) == RecoveryAction::reconnect) connection_.reset();
        co_return to_store_error(*reply.error);
    }

    Task<PgReplies> exchange(const std::vector<PgQuery>& queries, PgDeadline deadline, OnTimeout on_timeout) {
        work_.statements += queries.size();
        ++work_.round_trips;
        auto server = connection_->server();
        auto replies = co_await connection_->exchange(queries, deadline);
        if (!replies.connection_error) co_return replies;
        const bool timed_out = replies.connection_error->kind == StoreError::Kind::timeout;
        if (timed_out) stalled_.add(std::move(*connection_));
        connection_.reset();
        if (timed_out && on_timeout == OnTimeout::fail_over) {
            // Make the next connection start with the next host in the store URL. The host that just failed would
            // probably stall the next batch too, and may no longer be the primary.
            record_failure(*replies.connection_error);
            const auto next = (server + 1) % setup_->address.servers()->size();
            setup_->server.compare_exchange_strong(server, next);  // Another thread may have switched already.
        }
        co_return replies;
    }

    /// Connects if there is no usable connection. Returns an error if the database is currently unavailable.
    Task<StoreResult<void>> ensure_connected(PgDeadline deadline) {
        const bool server_changed = connection_ && connection_->server() != setup_->server;
        if (connection_ && (server_changed || !connection_->is_alive())) connection_.reset();
        if (connection_) co_return StoreResult<void>();
        const auto now = steady_clock::now();
        if (failures_ > 0 && now < retry_at_) co_return last_error_;
        if (stalled_.full()) {
            record_failure(not_applied(StoreError::Kind::unreachable,
                                       "too many timed-out queries are still running on the database"));
            co_return last_error_;
        }
        auto limit = deadline;
        if (failures_ > 0)
            limit = std::min(deadline, now + first_reconnect_timeout * (1 << std::min(failures_ - 1, 8U)));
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

    void record_failure(const StoreError& error) {
        ++failures_;
        last_error_ = not_applied(StoreError::Kind::unreachable, error.detail);
        retry_at_ = steady_clock::now() + reconnect_delay;
    }

    std::shared_ptr<PgSetup> setup_;
    std::optional<PgConnection> connection_;
    StalledConnections stalled_;
    BackendWork work_;
    ClaimStrategy strategy_ = ClaimStrategy::insert_first;  ///< for the next batch
    unsigned failures_ = 0;                                 ///< consecutive failures
    steady_clock::time_point retry_at_;
    StoreError last_error_;
};

}  // namespace

std::unique_ptr<Backend> make_pg_backend(std::shared_ptr<PgSetup> setup) {
    return std::make_unique<PgBackend>(std::move(setup));
}

}  // namespace oncegate::store
