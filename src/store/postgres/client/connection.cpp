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

/// How long a prepared statement's plan is trusted in a session that is not ours.
constexpr unsigned prepared_uses_max = 100;
constexpr std::chrono::seconds prepared_age_max{1};
constexpr unsigned sessions_lost_max = 3;

PgError error_of(const PgResult& result) {
    const char* sqlstate = PQresultErrorField(result.get(), PG_DIAG_SQLSTATE);
    PgError error;
    error.sqlstate = sqlstate == nullptr ? "" : sqlstate;
    error.message = pg_message(PQresultErrorField(result.get(), PG_DIAG_MESSAGE_PRIMARY));
    if (error.message.empty()) error.message = pg_message(PQresultErrorMessage(result.get()));
    return error;
}

/// How many queries are one transaction from `begin` on.
std::size_t transaction_at(const std::vector<PgQuery>& queries, std::size_t begin) {
    const auto next = std::find_if(queries.begin() + static_cast<std::ptrdiff_t>(begin) + 1, queries.end(),
                                   [](const auto& query) { return !query.joins; });
    return static_cast<std::size_t>(next - queries.begin()) - begin;
}

milliseconds left_until(PgDeadline deadline) {
    return std::chrono::duration_cast<milliseconds>(deadline - steady_clock::now());
}

using Addresses = std::vector<std::string>;

/// The addresses of a name. The look-up runs on Asio's own thread and cannot be stopped there; its answer is shared, so
/// that it may come when nobody waits any more.
Task<Addresses> resolve(std::string host, std::string port, PgDeadline deadline) {
    const Executor executor = co_await asio::this_coro::executor;
    const auto answer = std::make_shared<async::OneShot<Addresses>>(executor);
    asio::ip::tcp::resolver resolver(executor);
    resolver.async_resolve(host, port, [answer](const boost::system::error_code& error, auto found) {
        Addresses addresses;
        if (!error)
            for (const auto& one : found) addresses.push_back(one.endpoint().address().to_string());
        answer->set(std::move(addresses));
    });
    auto addresses = co_await answer->get_within(std::max(left_until(deadline), milliseconds(0)));
    co_return addresses ? std::move(*addresses) : Addresses();
}

PgConn start(const PgKeywords& keywords) {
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

/// A session that is cancelled while its commit waits for a synchronous standby reports success, with a warning from
/// this place (PostgreSQL 15, syncrep.c) that has no SQLSTATE of its own; texts are translated.
constexpr std::string_view gives_up_standby = "SyncRepWaitForLSN";

/// Every statement of ours finds its rows by an index, and must go on to when a table that was planned for has grown by
/// millions: so a session plans each once, for any values, and never by what a table's size makes look cheap today. One
/// row when the session is ours: a pooler tells a backend's number that is not the server's, and nothing may stay
/// behind in sessions that others use too.
const std::string plan_by_index =
    "SELECT set_config('plan_cache_mode', 'force_generic_plan', false), set_config('enable_seqscan', 'off', false),"
    " set_config('enable_hashjoin', 'off', false), set_config('enable_mergejoin', 'off', false),"
    " set_config('jit', 'off', false) WHERE pg_backend_pid() = $1";

}  // namespace

bool PgConnection::is_alive() {
    // Twice: the first read may bring the server's farewell, and only the second its end.
    auto* handle = handle_.get();
    return PQconsumeInput(handle) == 1 && PQconsumeInput(handle) == 1 && PQstatus(handle) == CONNECTION_OK;
}

bool PgConnection::still_waits() {
    auto* handle = handle_.get();
    return PQflush(handle) == 0 && PQconsumeInput(handle) == 1 && PQstatus(handle) == CONNECTION_OK &&
           PQisBusy(handle) == 1;
}

Task<PgReplies> PgConnection::exchange(const std::vector<PgQuery>& queries, PgDeadline deadline) {
    PgReplies replies;
    if (!send(queries)) {
        replies.broken = broken(StoreError::Kind::unreachable);
        co_return replies;
    }
    replies.known.reserve(queries.size());
    while (replies.known.size() < queries.size()) {
        const auto begin = replies.known.size();
        const auto count = transaction_at(queries, begin);
        std::vector<PgReply> ours(count);
        auto result = co_await read_transaction(ours, std::span(commands_).subspan(begin, count), deadline);
        const auto failed =
            std::find_if(ours.begin(), ours.end(), [](const auto& reply) { return reply.error.has_value(); });
        if (!result) {
            replies.broken = result.error();
            // A dying server's last words say more than that it has hung up.
            if (failed != ours.end() && replies.broken->kind == StoreError::Kind::unreachable)
                replies.broken->detail = failed->error->message;
            co_return replies;
        }
        for (std::size_t index = 0; index < count; ++index) {
            if (!ours[index].rows) note_failure(queries[begin + index], ours[index]);
            if (failed != ours.end()) ours[index].rows.reset();
            replies.known.push_back(std::move(ours[index]));
        }
    }
    co_return replies;
}

bool PgConnection::send(const std::vector<PgQuery>& queries) {
    commands_.clear();
    for (std::size_t index = 0; index < queries.size(); ++index) {
        commands_.push_back(0);
        if (!send_one(queries[index])) return false;
        const bool goes_on = index + 1 < queries.size() && queries[index + 1].joins;
        if (!goes_on && PQpipelineSync(handle_.get()) != 1) return false;
    }
    return true;
}

/// Counts the commands of the query that is being sent: each has results of its own.
bool PgConnection::sent(int accepted) {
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
    if (sessions_lost_ >= sessions_lost_max) {
        return sent(PQsendQueryParams(handle_.get(), query.sql->c_str(), count, types.data(), values.data(),
                                      lengths.data(), formats.data(), 1));
    }
    const auto name = prepare(query);
    return name && sent(PQsendQueryPrepared(handle_.get(), name->c_str(), count, values.data(), lengths.data(),
                                            formats.data(), 1));
}

std::optional<std::string> PgConnection::prepare(const PgQuery& query) {
    auto& prepared = prepared_[query.sql];
    const auto now = steady_clock::now();
    const bool fresh =
        owns_session_ || (prepared.uses < prepared_uses_max && now - prepared.made_at < prepared_age_max);
    if (!prepared.name.empty() && fresh) {
        ++prepared.uses;
        return prepared.name;
    }
    // All in the transaction that uses it: a pooler sends a transaction to one session.
    if (!prepared.name.empty()) {
        const auto forget = "DEALLOCATE " + prepared.name;
        if (!sent(PQsendQueryParams(handle_.get(), forget.c_str(), 0, nullptr, nullptr, nullptr, nullptr, 1)))
            return std::nullopt;
    }
    // The process's number and the backend's make it unlikely that a pooler's session knows the name from somebody
    // else.
    prepared.name = fmt::format("oncegate_{}_{}_{}", ::getpid(), PQbackendPID(handle_.get()), ++names_made_);
    prepared.uses = 1;
    prepared.made_at = now;
    std::vector<Oid> types;
    for (const auto type : query.types) types.push_back(static_cast<Oid>(type));
    const bool asked = sent(PQsendPrepare(handle_.get(), prepared.name.c_str(), query.sql->c_str(),
                                          static_cast<int>(types.size()), types.data()));
    return asked ? std::optional<std::string>(prepared.name) : std::nullopt;
}

/// A statement that we prepared is not there, or one that we did not prepare is: the sessions behind us change (a
/// pooler in transaction mode). The batch tries again and prepares anew, which always works; when it happens again and
/// again, plain statements are cheaper.
void PgConnection::note_failure(const PgQuery& query, const PgReply& reply) {
    if (reply.error && (reply.error->sqlstate == "26000" || reply.error->sqlstate == "42P05")) {
        ++sessions_lost_;
        prepared_.clear();
        return;
    }
    const auto prepared = prepared_.find(query.sql);
    const bool was_not_prepared = prepared != prepared_.end() && prepared->second.uses == 1;
    if (was_not_prepared) prepared_.erase(prepared);
}

/// A command's results end with a null, the transaction with the sync; an error may come instead of rows or between the
/// two (a commit that failed). A dying server sends no sync: then consuming input fails.
Task<StoreResult<void>> PgConnection::read_transaction(std::span<PgReply> replies, std::span<const unsigned> commands,
                                                       PgDeadline deadline) {
    std::size_t at = 0;
    unsigned ended = 0;
    bool answered = false;
    while (true) {
        auto ready = co_await wait_for_result(deadline);
        if (!ready) co_return ready;
        PgResult result(PQgetResult(handle_.get()));
        if (!result) {
            if (PQstatus(handle_.get()) == CONNECTION_BAD) co_return broken(StoreError::Kind::unreachable);
            if (std::exchange(answered, false)) ++ended;
            if (ended == commands[at] && at + 1 < replies.size()) {
                ++at;
                ended = 0;
            }
            continue;
        }
        answered = true;
        const auto status = PQresultStatus(result.get());
        if (status == PGRES_PIPELINE_SYNC) {
            if (!std::exchange(notices_->commit_stayed_local, false)) co_return StoreResult<void>();
            co_return maybe_applied(StoreError::Kind::unreachable,
                                    "a commit did not reach the synchronous standby: its session was cancelled");
        }
        if (status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK) {
            replies[at].rows = std::move(result);
        } else if (status != PGRES_PIPELINE_ABORTED) {
            replies[at].error = error_of(result);
            if (PQstatus(handle_.get()) == CONNECTION_BAD) co_return broken(StoreError::Kind::unreachable);
        }
    }
}

/// Until PQgetResult would not block. While libpq has something to send it must be fed too, or both sides could wait
/// for the other.
Task<StoreResult<void>> PgConnection::wait_for_result(PgDeadline deadline) {
    while (true) {
        const int unsent = PQflush(handle_.get());
        if (unsent < 0) co_return broken(StoreError::Kind::unreachable);
        if (PQisBusy(handle_.get()) == 0) co_return StoreResult<void>();
        const bool ready = co_await socket_.wait(unsent == 1 ? PgWait::read_or_write : PgWait::read, deadline);
        if (!ready) co_return broken(StoreError::Kind::timeout);
        if (PQconsumeInput(handle_.get()) != 1) co_return broken(StoreError::Kind::unreachable);
    }
}

StoreError PgConnection::broken(StoreError::Kind kind) const {
    if (kind == StoreError::Kind::timeout) return maybe_applied(kind, "the database did not answer in time");
    const auto message = pg_message(PQerrorMessage(handle_.get()));
    return maybe_applied(kind, message.empty() ? "the connection to the database is lost" : message);
}

PgConnection::PgConnection(const Target& target, const Executor& executor)
    : server_(target.server),
      notices_(std::make_unique<Notices>()),
      handle_(start(target.keywords)),
      socket_(executor) {
    // In any case, or libpq would print notices to standard error.
    if (handle_) PQsetNoticeReceiver(handle_.get(), take_notice, notices_.get());
}

void PgConnection::take_notice(void* notices, const PGresult* notice) {
    const char* raised_in = PQresultErrorField(notice, PG_DIAG_SOURCE_FUNCTION);
    if (raised_in != nullptr && raised_in == gives_up_standby)
        static_cast<Notices*>(notices)->commit_stayed_local = true;
}

/// Every address to try, in order.
Task<std::vector<PgConnection::Target>> PgConnection::resolve_all(const std::vector<PgServer>& servers,
                                                                  std::size_t first, PgDeadline deadline) {
    std::vector<std::size_t> order;
    if (first < servers.size()) order.push_back(first);
    for (std::size_t place = 0; place < servers.size(); ++place)
        if (place != first) order.push_back(place);
    std::vector<Target> targets;
    for (const auto place : order) {
        const auto& server = servers[place];
        if (server.resolve.empty()) {
            targets.push_back(Target{server.keywords, place});
            continue;
        }
        const auto port = server.port.empty() ? std::string("5432") : server.port;
        const auto addresses = co_await resolve(server.resolve, port, deadline);
        for (const auto& address : addresses) {
            targets.push_back(Target{server.keywords, place});
            targets.back().keywords.emplace_back("hostaddr", address);
        }
    }
    co_return targets;
}

Task<StoreResult<PgConnection>> PgConnection::connect(const std::vector<PgServer>& servers, std::size_t first,
                                                      PgDeadline deadline) {
    const auto targets = co_await resolve_all(servers, first, deadline);
    auto last = not_applied(StoreError::Kind::unreachable, "the store's host name cannot be resolved");
    for (std::size_t index = 0; index < targets.size(); ++index) {
        const auto now = steady_clock::now();
        if (now >= deadline) break;
        const auto share = (deadline - now) / static_cast<int>(targets.size() - index);
        auto connected = co_await connect_one(targets[index], now + share);
        if (connected) co_return connected;
        last = connected.error();
    }
    co_return last;
}

Task<StoreResult<PgConnection>> PgConnection::connect_one(const Target& target, PgDeadline deadline) {
    const Executor executor = co_await asio::this_coro::executor;
    PgConnection connection(target, executor);
    auto* handle = connection.handle_.get();
    if (handle == nullptr) co_return not_applied(StoreError::Kind::unreachable, "out of memory");
    auto state = PQstatus(handle) == CONNECTION_BAD ? PGRES_POLLING_FAILED : PGRES_POLLING_WRITING;
    while (state == PGRES_POLLING_READING || state == PGRES_POLLING_WRITING) {
        // Every step may have opened another socket, possibly under the same number.
        if (!connection.socket_.watch(PQsocket(handle))) {
            co_return not_applied(StoreError::Kind::unreachable, "no descriptor left to watch the connection");
        }
        const auto wait = state == PGRES_POLLING_READING ? PgWait::read : PgWait::write;
        const bool ready = co_await connection.socket_.wait(wait, deadline);
        if (!ready)
            co_return not_applied(StoreError::Kind::timeout, "the database did not answer the connection in time");
        state = PQconnectPoll(handle);
    }
    if (state != PGRES_POLLING_OK)
        co_return not_applied(StoreError::Kind::unreachable, pg_message(PQerrorMessage(handle)));
    const bool usable = connection.socket_.watch(PQsocket(handle)) && PQsetnonblocking(handle, 1) == 0 &&
                        PQenterPipelineMode(handle) == 1;
    if (!usable) co_return not_applied(StoreError::Kind::unreachable, "the connection cannot be used for a pipeline");
    auto result = co_await connection.initialize(deadline);
    if (!result) co_return not_applied(result.error().kind, result.error().detail);
    co_return std::move(connection);
}

Task<StoreResult<void>> PgConnection::initialize(PgDeadline deadline) {
    std::vector<PgQuery> queries;
    queries.push_back(PgQuery{&plan_by_index, {PgType::int8}, {pg_int8(PQbackendPID(handle_.get()))}});
    auto replies = co_await exchange(queries, deadline);
    if (replies.broken) co_return *replies.broken;
    // A database that is no PostgreSQL may know none of these settings, and plans as it does.
    owns_session_ = !replies.known.front().error && PQntuples(replies.known.front().rows.get()) == 1;
    co_return StoreResult<void>();
}

}  // namespace oncegate::store
