#pragma once
// The production SQLite code on an in-memory database, with a manual clock, error injection and pauses.
// Backends on different threads may share one database.

#include <atomic>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "async/task.hpp"
#include "store/backend.hpp"

namespace oncegate::store {
class SqliteSession;
}

namespace oncegate::test {

class MemoryDatabase final : public store::Database {
 public:
    /// Whether an injected error occurs before or after the operation takes effect.
    enum class When : std::uint8_t { before_applying, after_applying };

    MemoryDatabase();
    ~MemoryDatabase() override;

    std::unique_ptr<store::Backend> connect(Executor executor) override;
    store::StoreResult<void> migrate_schema() override { return {}; }
    std::string migration_sql() const override { return {}; }
    store::StoreResult<void> check_schema() override { return {}; }
    std::string log_secret() override { return {}; }

    /// Returns the store's time, which changes only through advance().
    std::int64_t now_ms() const;
    void advance(store::milliseconds duration);

    /// Makes the next `times` operations or commands named `operation`, such as "claim", fail with `error`. An empty
    /// name matches all of them.
    void fail_next(store::StoreError error, When when, std::string_view operation = {}, std::size_t times = 1);

    /// Makes every operation fail with `error`, without taking effect, until recover() is called.
    void fail_always(store::StoreError error);
    void recover();

    /// Calls `action` once, on the backend's thread, before the next claim that tries to take over a record.
    void before_takeover(std::function<void()> action);

    /// Blocks new backend calls until resume() is called.
    void pause();
    void resume();
    /// Returns the number of backend calls that are waiting for resume().
    std::size_t blocked_calls() const;

    /// Returns the number of calls to the named operation or command, including failed calls.
    std::size_t call_count(std::string_view operation) const;
    /// Returns the number of batches applied.
    std::size_t batches() const;
    /// Returns the number of records, including expired ones.
    std::size_t records() const;
    std::vector<store::RecordId> ids() const;
    /// Returns the number of body chunks from all attempts.
    std::size_t chunks() const;

 private:
    friend class MemoryBackend;
    struct Failure {
        store::StoreError error;
        When when;
        std::string operation;
        std::size_t times;
    };
    struct Waiter;

    std::vector<store::CallResult> apply(const store::Batch& batch);
    /// Returns the error injected for `call` if there is one, and otherwise its result.
    store::CallResult apply_or_fail(const store::Call& call);
    /// Returns the IDs that the query `sql` selects.
    std::vector<store::RecordId> select_ids(std::string_view sql) const;

    mutable std::mutex mutex_;
    std::unique_ptr<store::SqliteSession> session_;
    std::int64_t now_ms_ = 1'700'000'000'000;
    std::list<Failure> failures_;
    std::optional<store::StoreError> outage_;
    std::map<std::string, std::size_t, std::less<>> call_counts_;
    std::size_t batches_ = 0;
    std::function<void()> before_takeover_;
    bool paused_ = false;
    std::vector<std::shared_ptr<Waiter>> waiters_;
};

}  // namespace oncegate::test
