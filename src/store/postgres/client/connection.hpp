#pragma once
// An asynchronous PostgreSQL connection in libpq pipeline mode, independent of the schema. It sends several statements
// in one round trip and returns a reply for each.

#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "async/task.hpp"
#include "store/operation.hpp"
#include "store/postgres/client/conninfo.hpp"
#include "store/postgres/client/error.hpp"
#include "store/postgres/client/handles.hpp"
#include "store/postgres/client/query.hpp"
#include "store/postgres/client/socket.hpp"

namespace oncegate::store {

using PgDeadline = std::chrono::steady_clock::time_point;

/// The result of one statement: either rows or an error. If neither is set, the statement was rolled back because
/// another statement in its transaction failed.
struct PgReply {
    PgResult rows;
    std::optional<PgError> error;
};

/// The results of a pipeline. `received` has one reply, in order, for each statement known to have been committed or
/// rolled back. If `connection_error` is set, the connection is unusable and the outcome of the rest is unknown.
struct PgReplies {
    std::vector<PgReply> received;
    std::optional<StoreError> connection_error;
};

/// A named prepared statement. Preparing matters because planning costs about as much as execution. Behind a pooler,
/// index plans cannot be forced, so the statement is prepared again periodically to keep up with table growth.
struct PgPrepared {
    std::string name;
    unsigned uses = 0;
    std::chrono::steady_clock::time_point prepared_at;
};

class PgConnection {
 public:
    /// Connects to the first usable server, trying index `first` and then the others in order. The remaining time is
    /// divided equally among the remaining addresses.
    static Task<StoreResult<PgConnection>> connect(const std::vector<PgServer>& servers, std::size_t first,
                                                   PgDeadline deadline);

    /// Returns the index of the connected server.
    std::size_t server() const { return server_; }

    /// Runs the queries in one pipeline. Each query starts a transaction unless it sets `joins_previous`. A reply with
    /// rows means that the commit is durable, including on any synchronous standbys.
    Task<PgReplies> exchange(const std::vector<PgQuery>& queries, PgDeadline deadline);

    /// Returns false if the server closed the connection while it was idle.
    bool is_alive();

    /// Returns whether the server is still processing a query that timed out. Returns false if the server has replied
    /// or disconnected, or if the query was not sent completely.
    bool is_query_pending();

 private:
    /// State for the libpq notice callback. It is heap-allocated so that its address survives a move.
    struct Notices {
        bool commit_not_replicated = false;  ///< reset at the end of each transaction
    };
    struct Target {
        PgKeywords keywords;
        std::size_t server = 0;
    };

    PgConnection(const Target& target, const Executor& executor);

    static void on_notice(void* notices, const PGresult* notice);
    static Task<std::vector<Target>> resolve_all(const std::vector<PgServer>& servers, std::size_t first,
                                                 PgDeadline deadline);
    static Task<StoreResult<PgConnection>> connect_one(const Target& target, PgDeadline deadline);
    /// Applies the planner settings, unless the connection goes through a pooler.
    Task<StoreResult<void>> initialize(PgDeadline deadline);
    bool send(const std::vector<PgQuery>& queries);
    bool send_one(const PgQuery& query);
    bool count_command(int accepted);
    /// Prepares the statement if necessary and returns its name, or nullopt on failure.
    std::optional<std::string> prepare(const PgQuery& query);
    void handle_failure(const PgQuery& query, const PgReply& reply);
    Task<StoreResult<void>> read_transaction(std::span<PgReply> replies, std::span<const unsigned> commands,
                                             PgDeadline deadline);
    Task<StoreResult<void>> wait_for_result(PgDeadline deadline);
    StoreError connection_error(StoreError::Kind kind) const;

    std::size_t server_ = 0;
    std::unique_ptr<Notices> notices_;  ///< must outlive handle_
    // This member order closes the duplicate descriptor before libpq closes the original.
    PgConn handle_;
    PgSocket socket_;
    std::map<const std::string*, PgPrepared> prepared_;  ///< keyed by SQL strings that outlive the connection
    bool owns_session_ = false;                          ///< true if there is no pooler
    std::vector<unsigned> commands_;                     ///< libpq command count for each query in progress
    unsigned name_counter_ = 0;
    unsigned session_switches_ = 0;  ///< how often a pooler has switched sessions after a statement was prepared
};

}  // namespace oncegate::store
