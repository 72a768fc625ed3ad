#include "store/postgres/client/connection.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/this_coro.hpp>
#include <memory>
#include <string_view>
#include <utility>

#include "async/one_shot.hpp"

namespace oncegate::store {
namespace {

using std::chrono::steady_clock;

/// Limits that apply behind a connection pooler. A statement is prepared again after the given number of uses or age,
/// so that its plan reflects table growth. After repeated session switches by the pooler, unnamed statements are used.
constexpr unsigned prepared_uses_max = 100;
constexpr std::chrono::seconds prepared_age_max{1};
constexpr unsigned session_switches_max = 3;

PgError read_pg_error(const PgResult& result) {
    const char* sqlstate = PQresultErrorField(result.get(), PG_DIAG_SQLSTATE);
    PgError error;
    error.sqlstate = sqlstate == nullptr ? "" : sqlstate;
    error.message = pg_message(PQresultErrorField(result.get(), PG_DIAG_MESSAGE_PRIMARY));
    if (error.message.empty()) error.message = pg_message(PQresultErrorMessage(result.get()));
    return error;
}

/// Returns the number of queries in the transaction that starts at index `begin`.
std::size_t transaction_length(const std::vector<PgQuery>& queries, std::size_t begin) {
    const auto next = std::find_if(queries.begin() + static_cast<std::ptrdiff_t>(begin) + 1, queries.end(),
                                   [](const auto& query) { return !query.joins_previous; });
    return static_cast<std::size_t>(next - queries.begin()) - begin;
}

milliseconds time_remaining(PgDeadline deadline) {
    return std::chrono::duration_cast<milliseconds>(deadline - steady_clock::now());
}

using Addresses = std::vector<std::string>;

/// Resolves a host name. Returns no addresses on failure or timeout. The lookup runs on an Asio thread and cannot be
/// cancelled, so the result is held in shared state that can outlive the caller.
Task<Addresses> resolve(std::string host, std::string port, PgDeadline deadline) {
    const Executor executor = co_await asio::this_coro::executor;
    const auto result = std::make_shared<async::OneShot<Addresses>>(executor);
    asio::ip::tcp::resolver resolver(executor);
    resolver.async_resolve(host, port, [result](const boost::system::error_code& error, auto found) {
        Addresses addresses;
        if (!error)
            for (const auto& endpoint_entry : found)
                addresses.push_back(endpoint_entry.endpoint().address().to_string());
        result->set(std::move(addresses));
    });
    auto addresses = co_await result->get_within(std::max(time_remaining(deadline), milliseconds(0)));
    co_return addresses ? std::move(*addresses) : Addresses();
}

PgConn start_connection(const PgKeywords& keywords) {
    std::vector<const char*> names;
    std::vector<const char*> values;
    for (const auto& [name, value] : keywords) {
        names.push_back(name.c_str());
        values.push_back(value.c_str());
    }
    names.push_back(nullptr);
    values.push_back(nullptr);
    return PgConn(PQconnectStartParams(names.data(), values.data(), 0));
}

/// The name of the PostgreSQL function that warns about an unreplicated commit (syncrep.c in version 15). If a session
/// is cancelled while its commit waits for a synchronous standby, PostgreSQL reports success and raises only a warning.
/// The warning is recognized by this name, because it has no specific SQLSTATE and its text is localized.
constexpr std::string_view sync_rep_wait_function = "SyncRepWaitForLSN";

/// Forces generic index plans, so that a plan made for a small table stays efficient after the table grows. The
/// statement takes effect and returns a row only on a direct connection, because these settings must not leak into
/// pooled sessions. A pooler is detected by its backend PID, which differs from the server's.
const std::string force_index_plans_sql =
    "SELECT set_config('plan_cache_mode', 'force_generic_plan', false), set_config('enable_seqscan', 'off', false),"
    " set_config('enable_hashjoin', 'off', false), set_config('enable_mergejoin', 'off', false),"
    " set_config('jit', 'off', false) WHERE pg_backend_pid() = $1";

}  // namespace

bool PgConnection::is_alive() {
    // Read twice, because the first read may return the server's termination message and only the second the EOF.
    auto* handle = handle_.get();
    return PQconsumeInput(handle) == 1 && PQconsumeInput(handle) == 1 && PQstatus(handle) == CONNECTION_OK;
}

bool PgConnection::is_query_pending() {
    auto* handle = handle_.get();
    return PQflush(handle) == 0 && PQconsumeInput(handle) == 1 && PQstatus(handle) == CONNECTION_OK &&
           PQisBusy(handle) == 1;
}

Task<PgReplies> PgConnection::exchange(const std::vector<PgQuery>& queries, PgDeadline deadline) {
    PgReplies replies;
    if (!send(queries)) {
        replies.connection_error = connection_error(StoreError::Kind::unreachable);
        co_return replies;
    }
    replies.received.reserve(queries.size());
    while (replies.received.size() < queries.size()) {
        const auto begin = replies.received.size();
        const auto count = transaction_length(queries, begin);
        std::vector<PgReply> transaction_replies(count);
        auto result =
            co_await read_transaction(transaction_replies, std::span(commands_).subspan(begin, count), deadline);
        const auto failed = std::find_if(transaction_replies.begin(), transaction_replies.end(),
                                         [](const auto& reply) { return reply.error.has_value(); });
        if (!result) {
            replies.connection_error = result.error();
            // The server's last error message is more informative than "connection closed".
            if (failed != transaction_replies.end() && replies.connection_error->kind == StoreError::Kind::unreachable)
                replies.connection_error->detail = failed->error->message;
            co_return replies;
        }
        for (std::size_t index = 0; index < count; ++index) {
            if (!transaction_replies[index].rows) handle_failure(queries[begin + index], transaction_replies[index]);
            if (failed != transaction_replies.end()) transaction_replies[index].rows.reset();
            replies.received.push_back(std::move(transaction_replies[index]));
        }
    }
    co_return replies;
}

bool PgConnection::send(const std::vector<PgQuery>& queries) {
    commands_.clear();
    for (std::size_t index = 0; index < queries.size(); ++index) {
        commands_.push_back(0);
        if (!send_one(queries[index])) return false;
        const bool same_transaction = index + 1 < queries.size() && queries[index + 1].joins_previous;
        if (!same_transaction && PQpipelineSync(handle_.get()) != 1) return false;
    }
    return true;
}

/// Counts one libpq command for the current query, because each command produces its own results. Returns whether libpq
/// accepted the command.
bool PgConnection::count_command(int accepted) {
    ++commands_.back();
    return accepted == 1;
}

bool PgConnection::send_one(const PgQuery& query) {
    std::vector<Oid> types;
    std::vector<const char*> values;
    std::vector<int> lengths;
    for (std::size_t index = 0; index < query.values.size(); ++index) {
        types.push_back(static_cast<Oid>(query.types[index]));
        values.push_back(query.values[index].data());
        lengths.push_back(static_cast<int>(query.values[index].size()));
    }
    const std::vector<int> formats(values.size(), 1);
    const auto count = static_cast<int>(values.size());
    if (session_switches_ >= session_switches_max) {
        return count_command(PQsendQueryParams(handle_.get(), query.sql->c_str(), count, types.data(), values.data(),
                                               lengths.data(), formats.data(), 1));
    }
    const auto name = prepare(query);
    return name && count_command(PQsendQueryPrepared(handle_.get(), name->c_str(), count, values.data(), lengths.data(),
                                                     formats.data(), 1));
}

std::optional<std::string> PgConnection::prepare(const PgQuery& query) {
    auto& prepared = prepared_[query.sql];
    const auto now = steady_clock::now();
    const bool fresh =
        owns_session_ || (prepared.uses < prepared_uses_max && now - prepared.prepared_at < prepared_age_max);
    if (!prepared.name.empty() && fresh) {
        ++prepared.uses;
        return prepared.name;
    }
    // Prepare the statement in the transaction that uses it, because a pooler keeps a transaction on one session.
    if (!prepared.name.empty()) {
        const auto deallocate = "DEALLOCATE " + prepared.name;
        if (!count_command(
                PQsendQueryParams(handle_.get(), deallocate.c_str(), 0, nullptr, nullptr, nullptr, nullptr, 1)))
            return std::nullopt;
    }
    // The client and backend PIDs make name collisions in a pooled session unlikely.
    prepared.name = fmt::format("oncegate_{}_{}_{}", ::getpid(), PQbackendPID(handle_.get()), ++name_counter_);
    prepared.uses = 1;
    prepared.prepared_at = now;
    std::vector<Oid> types;
    for (const auto type : query.types) types.push_back(static_cast<Oid>(type));
    const bool queued = count_command(PQsendPrepare(handle_.get(), prepared.name.c_str(), query.sql->c_str(),
                                                    static_cast<int>(types.size()), types.data()));
    return queued ? std::optional<std::string>(prepared.name) : std::nullopt;
}

/// Updates the prepared statement cache after a failure. A missing (26000) or duplicate (42P05) statement means that a
/// transaction-mode pooler has switched sessions. The batch then retries and prepares the statement again. If this
/// happens repeatedly, the connection uses unnamed statements, which are cheaper than retries.
void PgConnection::handle_failure(const PgQuery& query, const PgReply& reply) {
    if (reply.error && (reply.error->sqlstate == "26000" || reply.error->sqlstate == "42P05")) {
        ++session_switches_;
        prepared_.clear();
        return;
    }
    const auto prepared = prepared_.find(query.sql);
    const bool was_not_prepared = prepared != prepared_.end() && prepared->second.uses == 1;
    if (was_not_prepared) prepared_.erase(prepared);
}

/// Reads the results of one transaction. A null result ends each command, and a sync result ends the transaction. An
/// error can replace a command's rows or, if the commit fails, precede the sync. A terminating server sends no sync,
/// and reading fails instead.
Task<StoreResult<void>> PgConnection::read_transaction(std::span<PgReply> replies, std::span<const unsigned> commands,
                                                       PgDeadline deadline) {
    std::size_t index = 0;
    unsigned finished_commands = 0;
    bool has_result = false;
    while (true) {
        auto ready = co_await wait_for_result(deadline);
        if (!ready) co_return ready;
        PgResult result(PQgetResult(handle_.get()));
        if (!result) {
            if (PQstatus(handle_.get()) == CONNECTION_BAD) co_return connection_error(StoreError::Kind::unreachable);
            if (std::exchange(has_result, false)) ++finished_commands;
            if (finished_commands == commands[index] && index + 1 < replies.size()) {
                ++index;
                finished_commands = 0;
            }
            continue;
        }
        has_result = true;
        const auto status = PQresultStatus(result.get());
        if (status == PGRES_PIPELINE_SYNC) {
            if (!std::exchange(notices_->commit_not_replicated, false)) co_return StoreResult<void>();
            co_return maybe_applied(StoreError::Kind::unreachable,
                                    "the session was cancelled before the synchronous standby confirmed the commit");
        }
        if (status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK) {
            replies[index].rows = std::move(result);
        } else if (status != PGRES_PIPELINE_ABORTED) {
            replies[index].error = read_pg_error(result);
            if (PQstatus(handle_.get()) == CONNECTION_BAD) co_return connection_error(StoreError::Kind::unreachable);
        }
    }
}

/// Waits until PQgetResult would not block. While output is pending, input must also be consumed, or the client and
/// server could deadlock.
Task<StoreResult<void>> PgConnection::wait_for_result(PgDeadline deadline) {
    while (true) {
        const int unsent = PQflush(handle_.get());
        if (unsent < 0) co_return connection_error(StoreError::Kind::unreachable);
        if (PQisBusy(handle_.get()) == 0) co_return StoreResult<void>();
        const bool ready = co_await socket_.wait(unsent == 1 ? PgWait::read_or_write : PgWait::read, deadline);
        if (!ready) co_return connection_error(StoreError::Kind::timeout);
        if (PQconsumeInput(handle_.get()) != 1) co_return connection_error(StoreError::Kind::unreachable);
    }
}

StoreError PgConnection::connection_error(StoreError::Kind kind) const {
    if (kind == StoreError::Kind::timeout) return maybe_applied(kind, "timed out waiting for the database");
    const auto message = pg_message(PQerrorMessage(handle_.get()));
    return maybe_applied(kind, message.empty() ? "the database connection was lost" : message);
}

PgConnection::PgConnection(const Target& target, const Executor& executor)
    : server_(target.server),
      notices_(std::make_unique<Notices>()),
      handle_(start_connection(target.keywords)),
      socket_(executor) {
    // Install a notice callback to detect warnings about unreplicated commits. It replaces libpq's default, which
    // prints notices to standard error.
    if (handle_) PQsetNoticeReceiver(handle_.get(), on_notice, notices_.get());
}

void PgConnection::on_notice(void* notices, const PGresult* notice) {
    const char* raised_in = PQresultErrorField(notice, PG_DIAG_SOURCE_FUNCTION);
    if (raised_in != nullptr && raised_in == sync_rep_wait_function)
        static_cast<Notices*>(notices)->commit_not_replicated = true;
}

/// Returns all server addresses in the order in which to try them.
Task<std::vector<PgConnection::Target>> PgConnection::resolve_all(const std::vector<PgServer>& servers,
                                                                  std::size_t first, PgDeadline deadline) {
    std::vector<std::size_t> order;
    if (first < servers.size()) order.push_back(first);
    for (std::size_t index = 0; index < servers.size(); ++index)
        if (index != first) order.push_back(index);
    std::vector<Target> targets;
    for (const auto index : order) {
        const auto& server = servers[index];
        if (server.resolve.empty()) {
            targets.push_back(Target{server.keywords, index});
            continue;
        }
        const auto port = server.port.empty() ? std::string("5432") : server.port;
        const auto addresses = co_await resolve(server.resolve, port, deadline);
        for (const auto& address : addresses) {
            targets.push_back(Target{server.keywords, index});
            targets.back().keywords.emplace_back("hostaddr", address);
        }
    }
    co_return targets;
}

Task<StoreResult<PgConnection>> PgConnection::connect(const std::vector<PgServer>& servers, std::size_t first,
                                                      PgDeadline deadline) {
    const auto targets = co_await resolve_all(servers, first, deadline);
    auto last_error = not_applied(StoreError::Kind::unreachable, "cannot resolve the database host name");
    for (std::size_t index = 0; index < targets.size(); ++index) {
        const auto now = steady_clock::now();
        if (now >= deadline) break;
        const auto attempt_timeout = (deadline - now) / static_cast<int>(targets.size() - index);
        auto connected = co_await connect_one(targets[index], now + attempt_timeout);
        if (connected) co_return connected;
        last_error = connected.error();
    }
    co_return last_error;
}

Task<StoreResult<PgConnection>> PgConnection::connect_one(const Target& target, PgDeadline deadline) {
    const Executor executor = co_await asio::this_coro::executor;
    PgConnection connection(target, executor);
    auto* handle = connection.handle_.get();
    if (handle == nullptr) co_return not_applied(StoreError::Kind::unreachable, "out of memory");
    auto state = PQstatus(handle) == CONNECTION_BAD ? PGRES_POLLING_FAILED : PGRES_POLLING_WRITING;
    while (state == PGRES_POLLING_READING || state == PGRES_POLLING_WRITING) {
        // Register the socket again on every iteration, because PQconnectPoll may have replaced it with a new socket
        // that has the same descriptor number.
        if (!connection.socket_.watch(PQsocket(handle))) {
            co_return not_applied(StoreError::Kind::unreachable,
                                  "no file descriptor is available for the database connection");
        }
        const auto wait = state == PGRES_POLLING_READING ? PgWait::read : PgWait::write;
        const bool ready = co_await connection.socket_.wait(wait, deadline);
        if (!ready) co_return not_applied(StoreError::Kind::timeout, "timed out connecting to the database");
        state = PQconnectPoll(handle);
    }
    if (state != PGRES_POLLING_OK)
        co_return not_applied(StoreError::Kind::unreachable, pg_message(PQerrorMessage(handle)));
    const bool usable = connection.socket_.watch(PQsocket(handle)) && PQsetnonblocking(handle, 1) == 0 &&
                        PQenterPipelineMode(handle) == 1;
    if (!usable)
        co_return not_applied(StoreError::Kind::unreachable, "cannot enable pipeline mode on the database connection");
    auto result = co_await connection.initialize(deadline);
    if (!result) co_return not_applied(result.error().kind, result.error().detail);
    co_return std::move(connection);
}

Task<StoreResult<void>> PgConnection::initialize(PgDeadline deadline) {
    std::vector<PgQuery> queries;
    queries.push_back(PgQuery{&force_index_plans_sql, {PgType::int8}, {pg_int8(PQbackendPID(handle_.get()))}});
    auto replies = co_await exchange(queries, deadline);
    if (replies.connection_error) co_return *replies.connection_error;
    // Errors are ignored, because PostgreSQL-compatible databases may not support these settings.
    owns_session_ = !replies.received.front().error && PQntuples(replies.received.front().rows.get()) == 1;
    co_return StoreResult<void>();
}

}  // namespace oncegate::store
