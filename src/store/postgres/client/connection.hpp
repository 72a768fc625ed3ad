#pragma once
// An asynchronous PostgreSQL connection in libpq pipeline mode, with the session settings that the store needs. It
// sends several transactions in one round trip and returns a reply for each.
//
// Behind a pooler, each transaction can run on another session, and therefore applies the settings itself. Prepared
// statements and pipelines are used only if the pooler manages the statements, as PgBouncer 1.21 or
// later does in transaction mode if max_prepared_statements is above 0.

#include <chrono>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "async/task.hpp"
#include "store/operation.hpp"
#include "store/postgres/client/conninfo.hpp"
#include "store/postgres/client/error.hpp"
#include "store/postgres/client/handles.hpp"
#include "store/postgres/client/query.hpp"
#include "store/postgres/client/socket.hpp"

namespace oncegate::net {
class Resolver;
}  // namespace oncegate::net

namespace oncegate::store {

using PgDeadline = std::chrono::steady_clock::time_point;

/// The result of one transaction: either the rows of each of its queries, or an error.
struct PgReply {
    std::vector<PgResult> rows;
    std::optional<PgError> error;
    std::size_t failed_query = 0;  ///< The number of queries that succeeded before the error.
};

/// The results of a pipeline. `received` has one reply, in order, for each transaction that has ended. If
/// `connection_error` is set, the connection is unusable and the outcome of the rest is unknown.
struct PgReplies {
    std::vector<PgReply> received;
    std::optional<StoreError> connection_error;
};

/// Returns the error of the first transaction that failed, if any.
std::optional<StoreError> first_error(const PgReplies& replies);

class PgConnection {
 public:
    /// Connects to the first usable server, trying index `first` and then the others in order. Each gets an equal part
    /// of the remaining time, which includes resolving its name. Statements refer to the tables in `schema`. If it is
    /// empty, the session keeps its default settings and is suitable only for release().
    ///
    /// If `is_first_primary`, no other server is tried when `first` has too many connections. It is still running, and
    /// another writable server could only be a former primary.
    static Task<StoreResult<PgConnection>> connect(net::Resolver& resolver, const std::vector<PgServer>& servers,
                                                   std::size_t first, std::string schema, PgDeadline deadline,
                                                   bool is_first_primary = false);

    /// Returns the libpq connection for blocking use. The caller must replace its notice receiver.
    PgConn release() && { return std::move(handle_); }

    /// Returns the index of the connected server.
    std::size_t server() const { return server_; }

    /// Returns the process ID of the session, or another number behind a pooler.
    int process_id() const { return PQbackendPID(handle_.get()); }

    /// Returns whether the connection goes through a pooler, such as PgBouncer.
    bool is_pooled() const { return transaction_settings_.has_value(); }

    /// Returns when the server started, in its own representation.
    std::int64_t server_started_at() const { return server_started_at_; }

    /// Returns whether exchange() needs only one round trip for several transactions.
    bool uses_pipelines() const { return has_full_protocol_; }

    /// Runs the transactions in order. A reply with rows means that the commit is durable, including on any
    /// synchronous standbys.
    Task<PgReplies> exchange(const std::vector<PgTransaction>& transactions, PgDeadline deadline);

    /// Returns false if the server closed the connection while it was idle.
    bool is_alive();

    /// Returns whether the server is still processing a query that timed out. Returns false if the server has replied
    /// or disconnected, or if the query was not sent completely.
    bool is_query_pending();

 private:
    /// The notices of the current transaction. The object is heap-allocated so that its address survives a move.
    struct Notices {
        bool commit_not_replicated = false;
        std::string warning;  ///< The text of the last warning.
    };
    /// A statement has one plan for each partition.
    using StatementKey = std::pair<Sql, std::string>;
    /// A command in the pipeline whose result has not been read.
    struct Sent {
        enum class Kind : std::uint8_t { control, commit, prepare, query, sync, final_sync };
        Kind kind = Kind::control;
        StatementKey statement{};  ///< For Kind::prepare.
        bool in_partition = false;
    };

    PgConnection(const PgKeywords& keywords, const Executor& executor);

    static void on_notice(void* notices, const PGresult* notice);
    static Task<StoreResult<PgConnection>> connect_one(PgKeywords keywords, const std::string& schema,
                                                       PgDeadline deadline);
    /// Asks the server whether it meets `requirement`, and returns an error if it does not. Prepares no statement,
    /// because a prepared statement would remain in a pooled session after each refusal.
    Task<StoreResult<void>> check_server(PgRequirement requirement, PgDeadline deadline);
    /// Identifies the server and applies the session settings, or saves them for each transaction behind a pooler.
    Task<StoreResult<void>> initialize(const std::string& schema, PgDeadline deadline);
    /// Sends the transactions together, and appends their replies to `replies` or sets its `connection_error`.
    Task<void> run_pipeline(std::span<const PgTransaction> transactions, PgDeadline deadline, PgReplies& replies);
    /// Sets PgError::may_use_schema in each error that reports a missing object.
    Task<void> check_schema_usage(PgReplies& replies, PgDeadline deadline);
    std::string statement_name(unsigned number) const;
    bool send(const PgTransaction& transaction);
    bool send_query(const PgQuery& query, Sent::Kind kind);
    bool send_control(const char* sql, Sent::Kind kind = Sent::Kind::control);
    bool send_sync(Sent::Kind kind);
    Task<StoreResult<void>> read_transaction(PgReply& reply, PgDeadline deadline, milliseconds input_grace);
    void handle_result(const Sent& command, PgResult result, PgReply& reply);
    StoreResult<void> finish_transaction(PgReply& reply, bool in_partition);
    Task<StoreResult<void>> wait_for_result(PgDeadline& deadline, milliseconds input_grace);
    StoreError connection_error(StoreError::Kind kind) const;

    std::size_t server_ = 0;
    std::unique_ptr<Notices> notices_;  ///< Must outlive handle_.
    // This member order closes the duplicate descriptor before libpq closes the original.
    PgConn handle_;
    PgSocket socket_;
    std::vector<StatementKey> preparing_;  ///< The statements that the current pipeline prepares, which can still fail.
    std::map<StatementKey, std::string> prepared_;  ///< The names of the prepared statements.
    std::optional<PgQuery> transaction_settings_;   ///< Set if the connection goes through a pooler.
    std::string schema_;                            ///< Quoted.
    bool waits_for_apply_ = false;                  ///< synchronous_commit is remote_apply.
    std::int64_t server_started_at_ = 0;
    std::deque<Sent> sent_;
    unsigned name_counter_ = 0;
    /// False in three cases: before initialize(), behind a pooler that does not manage prepared statements, and after
    /// one has become unusable there. Statements are then unnamed, and transactions are sent one at a time.
    bool has_full_protocol_ = false;
};

}  // namespace oncegate::store
