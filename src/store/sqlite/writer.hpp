#pragma once
// The one thread that talks to an SQLite file. What several io_contexts hand in while a transaction is being committed
// becomes the next transaction together (group commit); a command too, since it either does all it says or nothing.

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "store/backend.hpp"
#include "store/sqlite/commands.hpp"
#include "store/sqlite/connection.hpp"
#include "store/sqlite/event_fd.hpp"
#include "store/sqlite/file_lock.hpp"
#include "store/sqlite/records.hpp"

namespace oncegate::store {

/// What a backend wants done. Filled in by the backend, answered by the writer; `done` says whose turn it is.
struct WriterJob {
    enum class Kind : std::uint8_t { batch, command, reap, probe, invalidations };

    Kind kind = Kind::batch;
    Batch batch;
    std::optional<Command> command;
    std::size_t limit = 0;
    std::vector<OperationResult> results;  ///< batch: one for each operation
    StoreResult<CommandResult> answer = CommandResult();
    StoreResult<Reaped> reaped = Reaped();
    StoreResult<Invalidations> invalidations = Invalidations();
    StoreResult<void> status;  ///< the result of a probe
    std::shared_ptr<EventFd> finished;
    std::chrono::steady_clock::time_point submitted_at;
    std::atomic<bool> done = false;  ///< after it is set the writer touches the job no more
};

class Writer {
 public:
    /// `now` is the store's clock: milliseconds since 1970.
    Writer(std::shared_ptr<SqliteFile> file, milliseconds timeout, std::function<std::int64_t()> now);

    /// Ends after the transaction under way; jobs that did not begin get a fault.
    ~Writer();
    Writer(const Writer&) = delete;
    Writer& operator=(const Writer&) = delete;

    /// Any thread. The job's doorbell rings when it is done. A job that waits for its turn longer than the timeout gets
    /// a fault instead of being run.
    void submit(std::shared_ptr<WriterJob> job);

 private:
    using Group = std::vector<std::shared_ptr<WriterJob>>;

    void run();
    Group take_group();
    void shut_down();
    void drop_late(Group& group) const;
    void serve(Group& group);
    StoreResult<void> ensure_open();
    void close();
    StoreResult<void> run_transaction(Group& group);
    StoreResult<void> begin_writing(Group& group);
    StoreResult<void> run_jobs(Group& group, std::int64_t now_ms);
    StoreResult<void> run_job(WriterJob& job, std::int64_t now_ms);
    StoreResult<void> run_batch(WriterJob& job, std::int64_t now_ms);
    StoreResult<Reaped> reap(std::size_t limit, std::int64_t now_ms);
    bool aborts_transaction(const StoreError& error) const;
    StoreResult<void> commit();
    enum class Answered : std::uint8_t { all, some, none };
    Answered serve_reads(Group& group, const StoreError& error);
    milliseconds patience(const Group& group) const;
    Result<void, Error> check_identity() const;

    const std::shared_ptr<SqliteFile> file_;
    const milliseconds timeout_;
    const std::function<std::int64_t()> now_;

    // Only the writer's thread. What has statements must go before the connection.
    std::unique_ptr<SqliteConnection> connection_;
    std::optional<SqliteRecords> records_;
    std::optional<SqliteCommands> commands_;
    std::optional<FileIdentity> log_;  ///< the log that transactions of this connection are in

    std::mutex mutex_;
    std::condition_variable wake_;
    Group waiting_;
    bool stopping_ = false;
    std::thread thread_;
};

}  // namespace oncegate::store
