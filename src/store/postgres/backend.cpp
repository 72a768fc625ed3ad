#include "store/postgres/backend.hpp"

#include <algorithm>
#include <map>
#include <optional>
#include <random>
#include <utility>

#include "base/clock.hpp"
#include "net/resolver.hpp"
#include "store/citus/router.hpp"
#include "store/postgres/batch.hpp"
#include "store/postgres/client/connection.hpp"
#include "store/postgres/parameters.hpp"
#include "store/postgres/timed_out_connections.hpp"

namespace oncegate::store {
namespace {

using std::chrono::steady_clock;

/// The minimum time between connection attempts while the database is down. Operations in between fail immediately.
constexpr milliseconds reconnect_delay{200};

/// The timeout of the first reconnection attempt. It is short so that requests do not queue during an outage. It
/// doubles after each failure, up to store.timeout, so that a slow connection eventually succeeds.
constexpr milliseconds first_reconnect_timeout{250};
/// A backend that connects only on demand gets the full timeout again after a pause of this length.
constexpr milliseconds failure_retention{5'000};

/// How long a connection keeps a LockWait other than the normal one.
constexpr milliseconds lock_wait_period{5'000};
/// An extended wait spans two periods of a CPU quota. It also delays the batch of a partition that Citus is moving.
constexpr milliseconds max_lock_wait{250};

/// Behind a pooler, the server may have to plan each full probe again, which is most of an idle fleet's cost.
constexpr std::chrono::seconds pooled_probe_interval{5};

RecordId random_id() {
    std::random_device random;
    RecordId id{};
    std::ranges::generate(id, [&] { return static_cast<std::uint8_t>(random()); });
    return id;
}

/// Returns the partition in which a command runs, or nullopt if it has none.
Partition command_partition(const Call& command, std::size_t partitions) {
    if (const auto id = routing_id(command)) return partition_of(*id, partitions);
    const auto member = []<class C>([[maybe_unused]] const C& alternative) -> Partition {
        if constexpr (requires { alternative.partition; }) return alternative.partition;
        return std::nullopt;
    };
    return std::visit(member, command);
}

/// Returns whether a command uses only the tables that stay on the coordinator.
bool needs_no_partition(const Call& command) {
    return std::holds_alternative<ListRoutes>(command) || std::holds_alternative<PutRoutes>(command) ||
           std::holds_alternative<FindScanBound>(command);
}

StoreError no_partition_error() {
    return not_applied(StoreError::Kind::unreachable, "the command was queued before the placement was read");
}

void set_partition(PgTransaction& transaction, const std::string& schema) {
    for (auto& query : transaction.queries) query.partition = schema;
}

/// Reads the result of check_schema.sql.
Probe::Output read_identity(const PgResult& result) {
    PgRow row(result);
    row.integer();
    return {row.integer(), row.integer(), row.integer()};
}

/// Returns whether `result` shows that the server has committed a write.
bool is_committed(const Call& call, const CallResult& result) {
    if (const auto* outcome = std::get_if<ClaimOutcome>(&result)) return std::holds_alternative<Claimed>(*outcome);
    const auto* written = std::get_if<WriteResult>(&result);
    return written != nullptr && *written == WriteResult::applied && !std::holds_alternative<DropRequest>(call);
}

class PgBackend final : public Backend, private QueryRunner {
 public:
    PgBackend(Executor executor, std::shared_ptr<PgSetup> setup, std::shared_ptr<Node> node, NodeAccess access)
        : setup_(std::move(setup)),
          node_(std::move(node)),
          is_direct_(node_ && access == NodeAccess::direct && !node_->host.empty()),
          resolver_(std::move(executor), pg_dns_ttl) {}

    Task<std::vector<CallResult>> apply(Batch& batch) override {
        if (!batch.empty() && is_order_command(batch.front())) return apply_order_commands(batch);
        const bool is_command = batch.size() == 1 && !is_batched(batch.front());
        return is_command ? apply_command(batch.front()) : apply_operations(batch);
    }

    bool is_connected() const override { return connection_.has_value(); }

    /// Does nothing from a timeout until the next commit, because another query would probably stall as well.
    Task<void> connect() override {
        close_finished();
        if (!timed_out_->has_recent_timeout())
            co_await ensure_connected(base::SteadyClock::now() + setup_->timeout, OnOtherServer::fail);
    }

    std::chrono::microseconds latency() const override { return latency_; }

    void disconnect() override {
        connection_.reset();
        close_finished();
    }

    void join_pool(Backend& member) override {
        timed_out_ = dynamic_cast<PgBackend&>(member).timed_out_;
        timed_out_->add_backend();
    }

    void disable_failover() override { may_fail_over_ = false; }

    BackendWork work() const override { return work_; }

 private:
    /// Whether a statement timeout counts as a failure of the server. With `other_node`, the statement waits for
    /// another Citus node, so the session does not count as stalled either.
    enum class OnTimeout : std::uint8_t { fail_over, keep_server, other_node };
    /// Whether all backends follow a new connection to another host. A server that only refuses an additional
    /// connection is still the primary, and the other host may be a former one.
    enum class OnOtherServer : std::uint8_t { fail_over, fail };

    Task<std::vector<CallResult>> apply_operations(Batch& batch) {
        const auto started = base::SteadyClock::now();
        const auto deadline = started + setup_->timeout;
        const auto connected = co_await ensure_connected(deadline);
        if (!connected) co_return std::vector<CallResult>(batch.size(), connected.error());
        const auto placement = setup_->placement.get();
        PgBatch execution(batch, strategy_, placement ? placement->schemas : std::span<const std::string>());
        if (base::SteadyClock::now() > lock_wait_until_) lock_wait_ = LockWait::normal;
        execution.set_lock_wait(lock_wait_, std::min(setup_->timeout / 4, max_lock_wait));
        while (execution.has_work()) {
            const auto transactions = execution.next_round();
            const auto replies = co_await exchange(transactions, deadline, OnTimeout::fail_over);
            execution.handle_replies(replies);
            if (!connection_) execution.fail_remaining(*first_error(replies));
        }
        if (std::exchange(lock_wait_, execution.lock_wait()) != execution.lock_wait())
            lock_wait_until_ = base::SteadyClock::now() + lock_wait_period;
        auto results = execution.results();
        for (std::size_t index = 0; index < results.size(); ++index) {
            if (is_committed(batch[index], results[index])) record_commit(started);
        }
        strategy_ = next_strategy(results, strategy_);
        co_return results;
    }

    Task<std::vector<CallResult>> apply_command(const Call& command) {
        auto result = co_await run_in_partition(command);
        std::vector<CallResult> results;
        results.push_back(std::move(result));
        co_return results;
    }

    Task<CallResult> run_in_partition(const Call& command) {
        // The first connection reads the placement.
        const auto connected = co_await ensure_connected(base::SteadyClock::now() + setup_->timeout);
        if (!connected) co_return connected.error();
        placement_ = setup_->placement.get();
        partition_ = placement_ ? command_partition(command, partition_count()) : std::nullopt;
        if (std::holds_alternative<Probe>(command)) co_return co_await probe();
        if (placement_ && !partition_ && !needs_no_partition(command)) co_return no_partition_error();
        co_return co_await run_command(*this, setup_->maintenance(partition_.value_or(0)), command);
    }

    Task<std::vector<CallResult>> apply_order_commands(const Batch& batch) {
        const auto connected = co_await ensure_connected(base::SteadyClock::now() + setup_->timeout);
        if (!connected) co_return std::vector<CallResult>(batch.size(), connected.error());
        placement_ = setup_->placement.get();
        std::map<Partition, std::vector<const Call*>> groups;
        for (const auto& command : batch)
            groups[placement_ ? command_partition(command, partition_count()) : std::nullopt].push_back(&command);
        std::vector<CallResult> results(batch.size(), no_partition_error());
        for (const auto& group : groups) {
            partition_ = group.first;
            if (placement_ && !partition_) continue;
            auto outputs = co_await run_order_commands(*this, group.second);
            for (std::size_t i = 0; i < outputs.size(); ++i)
                results[static_cast<std::size_t>(group.second[i] - batch.data())] = std::move(outputs[i]);
        }
        co_return results;
    }

    /// Runs the statements of a claim, its completion and a replay, and rolls them back. On a Citus coordinator, it
    /// checks the schema and reads the placement instead. Behind a pooler, most probes check only the schema, unless a
    /// statement or the connection has failed since the last full probe.
    Task<CallResult> probe() {
        const auto deadline = base::SteadyClock::now() + setup_->timeout;
        if (placement_ && !partition_) {
            auto transaction = make_transaction(make_query(Sql::check_schema), make_query(Sql::list_partitions));
            const auto result = co_await execute_until(std::move(transaction), deadline, OnTimeout::fail_over);
            if (!result) co_return result.error();
            setup_->placement.update(result->back());
            auto identity = read_identity(result->front());
            identity.server_started_at = 0;
            co_return identity;
        }
        if (!placement_ && base::SteadyClock::now() < full_probe_at_) {
            auto transaction = make_transaction(make_query(Sql::check_schema));
            const auto result = co_await execute_until(std::move(transaction), deadline, OnTimeout::fail_over);
            if (!result) co_return result.error();
            co_return read_identity(result->front());
        }
        TryClaim claim;
        claim.id = probe_id_;
        Complete completion;
        completion.token = {claim.id, claim.owner, 1};
        completion.state = core::State::completed;
        completion.response = std::make_shared<core::StoredResponse>();
        auto transaction =
            make_transaction(claim_query({&claim}), complete_query({&completion}), make_query(Sql::lookup, claim.id));
        transaction.rolls_back = true;
        const bool identifies_node = partition_ && node_ && !is_direct_;
        if (identifies_node) transaction.queries.push_back(make_query(Sql::identify_holder));
        if (partition_) set_partition(transaction, placement_->schemas.at(*partition_));
        if (!partition_) transaction.queries.push_back(make_query(Sql::check_schema));
        const auto result = co_await execute_until(std::move(transaction), deadline, OnTimeout::fail_over);
        if (!result) {
            probe_id_ = random_id();
            co_return result.error();
        }
        if (connection_ && connection_->is_pooled()) full_probe_at_ = base::SteadyClock::now() + pooled_probe_interval;
        if (identifies_node) node_->started_at = PgRow(result->back()).integer();
        co_return partition_ ? Probe::Output() : read_identity(result->back());
    }

    std::size_t partition_count() const override { return placement_ ? placement_->schemas.size() : 1; }

    /// Runs a transaction of a command. It gets half of store.timeout, because claims may wait behind it. A timeout
    /// does not cause a failover; if the server is unresponsive, the next batch or probe detects that.
    Task<StoreResult<std::vector<PgResult>>> execute(PgTransaction transaction,
                                                     std::optional<RecordId> other) override {
        auto on_timeout = OnTimeout::keep_server;
        if (partition_) {
            const auto partition = other ? partition_of(*other, partition_count()) : *partition_;
            set_partition(transaction, placement_->schemas.at(partition));
            const auto& holder = placement_->nodes[partition];
            if (other && holder->access() == NodeAccess::unavailable)
                co_return not_applied(StoreError::Kind::unreachable, "node " + holder->name() + " is unavailable");
            if (other && holder != node_) on_timeout = OnTimeout::other_node;
        }
        const auto connected = co_await ensure_connected(base::SteadyClock::now() + setup_->timeout);
        if (!connected) co_return connected.error();
        co_return co_await execute_until(std::move(transaction), base::SteadyClock::now() + setup_->timeout / 2,
                                         on_timeout);
    }

    Task<StoreResult<std::vector<PgResult>>> execute_until(PgTransaction transaction, PgDeadline deadline,
                                                           OnTimeout on_timeout) {
        std::vector<PgTransaction> transactions;
        transactions.push_back(std::move(transaction));
        for (unsigned tries = 0;; ++tries) {
            // Little time may remain, so a timeout would not show that the server has failed.
            const auto connected = co_await ensure_connected(deadline, OnOtherServer::fail);
            if (!connected) co_return connected.error();
            auto replies = co_await exchange(transactions, deadline, on_timeout);
            if (replies.connection_error) co_return *replies.connection_error;
            auto& reply = replies.received.front();
            if (!reply.error) co_return std::move(reply.rows);
            if (recovery_action(*reply.error) != RecoveryAction::retry || tries == max_transaction_retries)
                co_return to_store_error(*reply.error);
        }
    }

    /// Runs a pipeline, and closes the connection if it is no longer usable.
    Task<PgReplies> exchange(const std::vector<PgTransaction>& transactions, PgDeadline deadline,
                             OnTimeout on_timeout) {
        for (const auto& transaction : transactions) work_.statements += transaction.queries.size();
        work_.round_trips += connection_->uses_pipelines() ? 1 : transactions.size();
        auto server = connection_->server();
        const auto sent_at = base::SteadyClock::now();
        auto replies = co_await connection_->exchange(transactions, deadline);
        if (first_error(replies)) full_probe_at_ = {};
        const auto needs_reconnect = [](const PgReply& reply) {
            return reply.error && recovery_action(*reply.error) == RecoveryAction::reconnect;
        };
        if (!replies.connection_error && std::ranges::any_of(replies.received, needs_reconnect)) connection_.reset();
        if (!replies.connection_error) co_return replies;
        const bool timed_out = replies.connection_error->kind == StoreError::Kind::timeout;
        if (timed_out && on_timeout != OnTimeout::other_node)
            timed_out_->add(std::move(*connection_), sent_at, base::SteadyClock::now());
        connection_.reset();
        if (timed_out && on_timeout == OnTimeout::fail_over) {
            // Make the next connection start with the next host in the store URL. The host that just failed would
            // probably stall the next batch too, and may no longer be the primary.
            record_failure(*replies.connection_error);
            const auto next = (server + 1) % setup_->address.servers()->size();
            // Another thread may have switched already. The timeout of a Citus worker says nothing about those hosts.
            if (may_fail_over_ && !node_ && setup_->server.compare_exchange_strong(server, next))
                setup_->is_server_primary = false;
        }
        co_return replies;
    }

    /// Connects if there is no usable connection. Returns an error if the database is currently unavailable.
    Task<StoreResult<void>> ensure_connected(PgDeadline deadline, OnOtherServer on_other = OnOtherServer::fail_over) {
        close_finished();
        const bool server_changed = connection_ && (is_direct_ ? connection_->server_started_at() != node_->started_at
                                                               : connection_->server() != setup_->server);
        if (connection_ && (server_changed || !connection_->is_alive())) connection_.reset();
        if (connection_) co_return StoreResult<void>();
        const auto now = base::SteadyClock::now();
        if (failures_ > 0 && now < retry_at_) co_return last_error_;
        if (now > retry_at_ + failure_retention) failures_ = 0;
        if (!timed_out_->allows_connect(now)) {
            record_failure(timed_out_->stall_error());
            co_return last_error_;
        }
        auto limit = deadline;
        if (failures_ > 0)
            limit = std::min(deadline, now + first_reconnect_timeout * (1 << std::min(failures_ - 1, 8U)));
        if (is_direct_) co_return co_await connect_directly(limit, deadline);
        const auto servers = setup_->address.servers();
        // With the shorter limit, a primary that is only slow would be replaced by another host.
        if (servers->size() > 1 && setup_->is_server_primary) limit = deadline;
        auto connected = co_await PgConnection::connect(resolver_, *servers, setup_->server, setup_->schema, limit,
                                                        setup_->is_server_primary);
        if (!connected) {
            record_failure(connected.error());
            co_return last_error_;
        }
        if ((on_other == OnOtherServer::fail || !may_fail_over_) && connected->server() != setup_->server)
            co_return not_applied(StoreError::Kind::unreachable, "the current server refused another connection");
        connection_.emplace(std::move(*connected));
        setup_->server = connection_->server();
        setup_->is_server_primary = true;
        co_return co_await check_connection(deadline);
    }

    /// Connects to the node itself, with the credentials of the store URL.
    Task<StoreResult<void>> connect_directly(PgDeadline limit, PgDeadline deadline) {
        const auto coordinator = setup_->address.servers()->front();
        std::vector<PgServer> servers;
        servers.push_back(other_server(coordinator, node_->host, node_->port, node_->database));
        // Any program on this host could be listening on that port, and would receive the credentials.
        if (is_local_server(servers.front()) && !is_local_server(coordinator))
            co_return not_applied(StoreError::Kind::unreachable, "its address is valid only on the coordinator's host");
        auto connected = co_await PgConnection::connect(resolver_, servers, 0, setup_->schema, limit);
        if (!connected) {
            record_failure(connected.error());
            co_return last_error_;
        }
        if (connected->server_started_at() != node_->started_at) {
            co_return not_applied(StoreError::Kind::unreachable,
                                  "the server at this address is not the one that the coordinator last reached");
        }
        connection_.emplace(std::move(*connected));
        co_return co_await check_connection(deadline);
    }

    /// Closes the new connection if its server has stalled or has an unsupported schema.
    Task<StoreResult<void>> check_connection(PgDeadline deadline) {
        full_probe_at_ = {};
        const auto sessions = timed_out_->start_check(*connection_, base::SteadyClock::now());
        auto checked = StoreResult<void>();
        if (!sessions.empty()) checked = co_await check_sessions(sessions, deadline);
        close_finished();
        if (checked && !timed_out_->is_stalled()) co_return co_await check_schema(deadline);
        connection_.reset();
        if (checked) timed_out_->record_stall(base::SteadyClock::now());
        record_failure(checked ? timed_out_->stall_error() : checked.error());
        co_return last_error_;
    }

    /// Asks the server which of the timed-out `sessions` are running. Fails only if the connection fails. The query
    /// waits for neither the disk nor a standby, so the connection need not be kept after a timeout.
    Task<StoreResult<void>> check_sessions(const TimedOutConnections::ProcessIds& sessions, PgDeadline deadline) {
        std::vector<PgTransaction> transactions;
        transactions.push_back(
            make_transaction(make_query(Sql::use_login_role), make_query(Sql::find_running_sessions, sessions)));
        const auto replies = co_await connection_->exchange(transactions, deadline);
        if (replies.connection_error) co_return *replies.connection_error;
        std::optional<TimedOutConnections::ProcessIds> running;
        if (const auto& reply = replies.received.front(); !reply.error) {
            running.emplace();
            for (auto row : pg_rows(reply.rows.back())) running->push_back(row.integer());
        }
        timed_out_->finish_check(sessions, running);
        co_return StoreResult<void>();
    }

    /// Closes the new connection unless its database has a supported schema. The URL can lead to another database than
    /// the one that was checked at startup. A direct connection needs no check, because its server was identified.
    Task<StoreResult<void>> check_schema(PgDeadline deadline) {
        std::vector<PgTransaction> transactions;
        transactions.push_back(is_direct_
                                   ? PgTransaction()
                                   : make_transaction(make_query(Sql::check_schema), make_query(Sql::list_partitions)));
        auto replies = co_await exchange(transactions, deadline, OnTimeout::fail_over);
        if (!first_error(replies)) {
            if (!is_direct_) setup_->placement.update(replies.received.front().rows.back());
            // An empty transaction measures the network alone.
            transactions.front().queries.clear();
            const auto sent_at = base::SteadyClock::now();
            replies = co_await exchange(transactions, deadline, OnTimeout::fail_over);
            latency_ = std::chrono::ceil<std::chrono::microseconds>(base::SteadyClock::now() - sent_at);
        }
        const auto error = first_error(replies);
        if (!error) {
            failures_ = 0;
            co_return StoreResult<void>();
        }
        connection_.reset();
        if (error->kind == StoreError::Kind::incompatible || error->kind == StoreError::Kind::locked) co_return *error;
        record_failure(*error);
        co_return last_error_;
    }

    void record_commit(base::SteadyClock::time_point sent_at) {
        timed_out_->record_commit(sent_at);
        if (!node_) setup_->committed_at = sent_at;
    }

    void close_finished() {
        if (!node_) timed_out_->record_commit(setup_->committed_at);
        timed_out_->close_finished();
    }

    void record_failure(const StoreError& error) {
        ++failures_;
        last_error_ = not_applied(StoreError::Kind::unreachable, error.detail);
        last_error_.lacks_slots = error.lacks_slots;
        if (error.lacks_slots) setup_->has_slot_refusal = true;
        retry_at_ = base::SteadyClock::now() + reconnect_delay;
    }

    std::shared_ptr<PgSetup> setup_;
    const std::shared_ptr<Node> node_;            ///< Null unless the backend serves one node of a Citus cluster.
    const bool is_direct_;                        ///< The connection goes to `node_` instead of the store URL.
    std::shared_ptr<const Placement> placement_;  ///< Of the running command.
    Partition partition_;                         ///< Of the running command.
    net::Resolver resolver_;
    std::optional<PgConnection> connection_;
    std::shared_ptr<TimedOutConnections> timed_out_ = std::make_shared<TimedOutConnections>();
    bool may_fail_over_ = true;
    BackendWork work_;
    std::chrono::microseconds latency_{};
    RecordId probe_id_ = random_id();                       ///< Replaced after a failed probe, which may still lock it.
    ClaimStrategy strategy_ = ClaimStrategy::insert_first;  ///< For the next batch.
    LockWait lock_wait_ = LockWait::normal;
    base::SteadyClock::time_point lock_wait_until_;
    base::SteadyClock::time_point full_probe_at_;
    unsigned failures_ = 0;  ///< Consecutive failures.
    steady_clock::time_point retry_at_;
    StoreError last_error_;
};

}  // namespace

std::unique_ptr<Backend> make_pg_backend(Executor executor, std::shared_ptr<PgSetup> setup, std::shared_ptr<Node> node,
                                         NodeAccess access) {
    return std::make_unique<PgBackend>(std::move(executor), std::move(setup), std::move(node), access);
}

}  // namespace oncegate::store
