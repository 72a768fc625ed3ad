#include "store/sqlite/database.hpp"

#include <boost/asio/posix/stream_descriptor.hpp>
#include <utility>

#include "store/sqlite/schema.hpp"
#include "store/sqlite/writer.hpp"

namespace oncegate::store {
namespace {

/// Passes the calls of one event loop to the writer thread and awaits their results.
class SqliteBackend final : public Backend {
 public:
    SqliteBackend(std::shared_ptr<Writer> writer, const Executor& executor)
        : writer_(std::move(writer)),
          event_(std::make_shared<EventFd>()),
          event_reader_(executor, event_->duplicate()) {}

    Task<std::vector<CallResult>> apply(Batch& batch) override {
        auto job = std::make_shared<WriterJob>();
        job->batch = std::move(batch);
        job->finished = event_;
        writer_->submit(job);
        while (!job->done.load(std::memory_order_acquire)) {
            co_await event_reader_.async_wait(asio::posix::stream_descriptor::wait_read, as_result);
            event_->reset();
        }
        co_return std::move(job->results);
    }

 private:
    std::shared_ptr<Writer> writer_;
    std::shared_ptr<EventFd> event_;
    asio::posix::stream_descriptor event_reader_;
};

class SqliteDatabase final : public Database {
 public:
    SqliteDatabase(std::string path, milliseconds timeout, std::function<std::int64_t()> now)
        : file_(std::make_shared<SqliteFile>(std::move(path))),
          timeout_(timeout),
          writer_(std::make_shared<Writer>(file_, timeout, std::move(now))) {}

    std::unique_ptr<Backend> connect(Executor executor) override {
        return std::make_unique<SqliteBackend>(writer_, executor);
    }

    StoreResult<void> migrate_schema() override {
        const auto found = inspect_file(*file_, timeout_);
        if (!found) return found.error();
        auto connection = SqliteConnection::open(file_->path(), timeout_);
        if (!connection) return connection.error();
        // Avoid the write lock if the schema is up to date, because a backup might be holding it.
        if (!needs_migration(*found, sqlite_migrations())) return {};
        if (auto result = run_migrations(*connection, file_->path()); !result) return result;
        if (!found->has_tables) created_path_ = file_->path();
        return {};
    }

    std::string created_path() const override { return created_path_; }

    std::string migration_sql() const override { return sqlite_migration_sql(); }

    StoreResult<void> check_schema() override {
        const auto connection = open_checked(*file_, timeout_, timeout_);
        return connection ? StoreResult<void>() : connection.error();
    }

    std::string log_secret() override {
        auto connection = SqliteConnection::open(file_->path(), timeout_);
        if (!connection) return {};
        auto query = connection->prepare("SELECT secret FROM log_secret");
        if (!query || query->step() != SQLITE_ROW) return {};
        return std::string(query->bytes(0));
    }

 private:
    std::shared_ptr<SqliteFile> file_;
    milliseconds timeout_;
    std::shared_ptr<Writer> writer_;
    std::string created_path_;
};

}  // namespace

std::unique_ptr<Database> open_sqlite_database(std::string path, milliseconds timeout,
                                               std::function<std::int64_t()> now) {
    return std::make_unique<SqliteDatabase>(std::move(path), timeout, std::move(now));
}

}  // namespace oncegate::store
