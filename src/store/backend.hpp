#pragma once
// What a database has to offer below the batcher: one call. Group commit, queueing, limits, deadlines of waiting and
// metrics are the batcher's and exist once.

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "async/task.hpp"
#include "base/result.hpp"
#include "store/store.hpp"

namespace oncegate::store {

/// No two operations of a batch name the same record (the plan sees to it).
using Batch = std::vector<Operation>;

/// What one step of removal may cost at most: claims wait for it, and a database that is slow must still be done with
/// it long before store.timeout. Pieces of bodies, and the bytes of bodies that lie in their records (the one that
/// reaches the bound is still taken).
inline constexpr std::size_t reap_chunks_max = 64;
inline constexpr std::size_t reap_bytes_max = 16U << 20;

/// What a backend has asked of its database since it was made.
struct BackendWork {
    std::uint64_t statements = 0;
    std::uint64_t round_trips = 0;  ///< how often it waited for an answer: a pipeline of statements is one
};

/// One database connection (or its like) of one io_context. Not thread-safe: all calls on that context's thread.
class Backend {
 public:
    virtual ~Backend() = default;

    /// Applies the batch durably and gives each operation its result, in the batch's order and of the batch's size.
    /// Never throws; a broken connection becomes a StoreError for each operation, and the next call reconnects.
    /// A failure of one operation (a constraint, a row too large) fails that operation alone.
    virtual Task<std::vector<OperationResult>> apply(Batch batch) = 0;

    virtual BackendWork work() const { return {}; }

    /// Does one command, durably, in a transaction of its own; the answer is of the command's type.
    virtual Task<StoreResult<CommandResult>> run(Command command) = 0;

    /// Checks that the database is usable, connecting first if necessary.
    virtual Task<StoreResult<void>> probe() = 0;

    /// Removes at most `limit` records that are past their expiry (completed ones become tombstones first where a
    /// tombstone time is set, and count as gone), within the bounds above: a record goes only when its pieces have
    /// gone, in this step or in earlier ones. Never touches a record in flight, nor an unknown one within its ttl.
    virtual Task<StoreResult<Reaped>> reap(std::size_t limit) = 0;

    /// Every note of a withdrawal within the last invalidation_window that was committed before the question was put,
    /// and the version of the schema. Notes older than the window go with a step of reap().
    virtual Task<StoreResult<Invalidations>> invalidations() = 0;
};

/// Makes backends of one database and looks after its schema. Thread-safe.
class Database {
 public:
    virtual ~Database() = default;

    /// A backend for the io_context behind `executor`; it must not outlive the Database.
    virtual std::unique_ptr<Backend> connect(Executor executor) = 0;

    /// Connects by this URL from now on, which differs from the one before in its password alone (same_database);
    /// connections that stand go on. Nothing to do for a store without passwords.
    virtual void set_url(const std::string& /*url*/) {}

    /// How many backends one io_context should use when the configuration leaves it to the program.
    virtual std::size_t connections_per_thread() const = 0;

    /// Brings the schema up to date (blocking; start-up and the migrate command only). Safe when several processes do
    /// it at once.
    virtual Result<void, Error> migrate() = 0;

    /// The SQL that migrate() would run on an empty database.
    virtual std::string migration_sql() const = 0;

    /// Blocking check at start-up: reachable, and the schema is the one this program knows.
    virtual Result<void, Error> check() = 0;

    /// Where migrate() has begun an empty database, in full; empty when it has found one. Keys that were accepted
    /// elsewhere are executed again with it.
    virtual std::string begun() const { return {}; }

    /// By what logs name records, on every instance and after every start alike (core/record/log_id); made with the
    /// schema. Blocking. Empty when it cannot be read.
    virtual std::string log_secret() = 0;
};

struct DatabaseOptions {
    std::string url;                  ///< sqlite:PATH or postgresql://...
    std::string schema = "oncegate";  ///< Postgres only
    milliseconds timeout{2000};       ///< one batch
};

/// Whether two URLs of stores differ in nothing but a password.
bool same_database(const std::string& one, const std::string& other);

/// Opens by URL; throws std::invalid_argument for a scheme that is not supported.
std::unique_ptr<Database> open_database(const DatabaseOptions& options);

}  // namespace oncegate::store
