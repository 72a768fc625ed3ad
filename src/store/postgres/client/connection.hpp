#pragma once
// One connection to PostgreSQL in libpq's pipeline mode, driven by an io_context. Sends several statements at once,
// each a transaction of its own unless it joins the one before it, and says for each what came of it. Knows nothing of
// records.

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

/// What came of one statement: its rows, or the error that undid it. Neither: another one of its transaction failed,
/// and nothing of this one is left.
struct PgReply {
    PgResult rows;
    std::optional<PgError> error;
};

/// What came of a pipeline: a reply for each statement that is known to have been committed or undone, in order. When
/// `broken` is set the connection is of no more use, and what became of the statements beyond the replies is not known.
struct PgReplies {
    std::vector<PgReply> known;
    std::optional<StoreError> broken;
};

/// The prepared form of one statement on one connection. Planning costs as much as running, so a statement is prepared
/// under a name; but where the session's settings are not ours, a plan made for an empty table would be kept while the
/// table grows by millions, so it is made anew every so often.
struct PgPrepared {
    std::string name;
    unsigned uses = 0;
    std::chrono::steady_clock::time_point made_at;
};

class PgConnection {
 public:
    /// Tries the servers until one serves: `first` (a place in the list), then the others in their order. Each gets its
    /// share of the time.
    static Task<StoreResult<PgConnection>> connect(const std::vector<PgServer>& servers, std::size_t first,
                                                   PgDeadline deadline);

    /// The place in the list of the server that this connection leads to.
    std::size_t server() const { return server_; }

    /// Runs the queries, each in a transaction of its own or of those that join it: when a reply with rows is there,
    /// the commit is durable, on the synchronous standbys too where there are any.
    Task<PgReplies> exchange(const std::vector<PgQuery>& queries, PgDeadline deadline);

    /// False when the server has hung up while nothing was asked of it.
    bool is_alive();

    /// Of a connection that was given up while it waited for an answer: whether its session has been asked something
    /// and has neither answered nor ended. False when not all could be sent: what the server has is no whole question.
    bool still_waits();

 private:
    /// What libpq calls us back with: at one place, wherever the connection moves.
    struct Notices {
        bool commit_stayed_local = false;  ///< since the last statement's end
    };
    struct Target {
        PgKeywords keywords;
        std::size_t server = 0;
    };

    PgConnection(const Target& target, const Executor& executor);

    static void take_notice(void* notices, const PGresult* notice);
    static Task<std::vector<Target>> resolve_all(const std::vector<PgServer>& servers, std::size_t first,
                                                 PgDeadline deadline);
    static Task<StoreResult<PgConnection>> connect_one(const Target& target, PgDeadline deadline);
    /// Sets the session up, when it is the connection's own.
    Task<StoreResult<void>> initialize(PgDeadline deadline);
    bool send(const std::vector<PgQuery>& queries);
    bool send_one(const PgQuery& query);
    bool sent(int accepted);
    /// The name to run the statement under, or nothing when it cannot be prepared.
    std::optional<std::string> prepare(const PgQuery& query);
    void note_failure(const PgQuery& query, const PgReply& reply);
    Task<StoreResult<void>> read_transaction(std::span<PgReply> replies, std::span<const unsigned> commands,
                                             PgDeadline deadline);
    Task<StoreResult<void>> wait_for_result(PgDeadline deadline);
    StoreError broken(StoreError::Kind kind) const;

    std::size_t server_ = 0;
    std::unique_ptr<Notices> notices_;  ///< outlives the handle
    // The socket's duplicate is closed before libpq closes the original.
    PgConn handle_;
    PgSocket socket_;
    std::map<const std::string*, PgPrepared> prepared_;  ///< by the text's place: texts outlive the connection
    bool owns_session_ = false;                          ///< no pooler between: what is set stays, and is nobody else's
    std::vector<unsigned> commands_;                     ///< of libpq, for each query of the exchange under way
    unsigned names_made_ = 0;
    unsigned sessions_lost_ = 0;  ///< how often a pooler gave us another session than the one we prepared in
};

}  // namespace oncegate::store
