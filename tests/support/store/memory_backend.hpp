#pragma once
// An in-memory store for tests. It uses the production state transitions and adds a manual clock and error injection.
// Backends on different threads may share one database.

#include <atomic>
#include <cstdint>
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
#include "store/transitions.hpp"

namespace oncegate::test {

class MemoryDatabase final : public store::Database {
 public:
    /// Whether an injected error occurs before or after the operation takes effect.
    enum class When : std::uint8_t { before_applying, after_applying };

    MemoryDatabase();
    ~MemoryDatabase() override;

    std::unique_ptr<store::Backend> connect(Executor executor) override;
    std::size_t connections_per_thread() const override { return 1; }
    store::StoreResult<void> migrate_schema() override { return {}; }
    std::string migration_sql() const override { return {}; }
    store::StoreResult<void> check_schema() override { return {}; }
    std::string log_secret() override { return {}; }

    /// Returns the store's time, which changes only through advance().
    std::int64_t now_ms() const;
    void advance(store::milliseconds duration);

    /// Sets the schema version that PollInvalidations reports.
    void set_schema_version(std::int64_t version);

    /// Makes all backends report that the database is distributed.
    void set_distributed() { distributed_ = true; }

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
    /// A stored request and its delivery state.
    struct Delivery {
        std::shared_ptr<const store::StoredRequest> request;
        std::int64_t due_ms = 0;
        std::uint32_t tries = 0;
        bool dead_lettered = false;
        std::string reason;
        bool maybe_executed = false;
        std::uint32_t missing_route_count = 0;
    };
    struct Row {
        store::StoredRecord record;
        std::shared_ptr<const core::StoredResponse> response;
        std::optional<Delivery> delivery;
        std::optional<store::Checkpoint> checkpoint;
    };
    struct EntityLock {
        std::string sequence;  ///< the sort key of the last delivered message
        store::RecordId holder{};
        std::int64_t expires_ms = 0;
    };
    struct Failure {
        store::StoreError error;
        When when;
        std::string operation;
        std::size_t times;
    };
    struct ChunkKey {
        store::RecordId id;
        store::OwnerToken owner;
        std::uint32_t index;
        friend auto operator<=>(const ChunkKey&, const ChunkKey&) = default;
    };
    struct Waiter;

    std::vector<store::CallResult> apply(const store::Batch& batch);
    store::CallResult apply_one(const store::Call& operation);
    /// Returns the error injected for `name` if there is one, and otherwise the result of `apply`.
    template <class Output, class Apply>
    Output apply_or_fail(std::string_view name, Apply apply);
    store::Record read(const store::RecordId& id, const Row& row, core::State state) const;
    Row* find(const store::RecordId& id);
    /// Returns the row if it has a stored request and has not expired, or null.
    Row* find_with_request(const store::RecordId& id);
    /// Returns the due time and ID of each request that is due in the inclusive range, most overdue first.
    std::vector<std::pair<std::int64_t, store::RecordId>> due_between(std::int64_t from_ms, std::int64_t until_ms);
    store::DeliveryStatus delivery_status(const store::RecordId& id, const Row& row) const;
    bool is_running(const store::RecordId& id);
    std::size_t purge_entity_locks(std::size_t limit);

    store::CallResult run(const store::Claim& operation);
    store::CallResult run(const store::Complete& operation);
    store::CallResult run(const store::Release& operation);
    store::CallResult run(const store::MarkUnknown& operation);
    store::CallResult run(const store::Renew& operation);
    store::CallResult run(const store::PutChunk& operation);
    store::CallResult run(const store::Lookup& operation);
    store::CallResult run(const store::GetChunk& operation);
    store::CallResult run(const store::Delete& operation);

    store::CallResult run(const store::DequeueDue& command);
    store::CallResult run(const store::FindScanBound& command);
    store::CallResult run(const store::Reschedule& command);
    store::CallResult run(const store::DropRequest& command);
    store::CallResult run(const store::FindRequest& command);
    store::CallResult run(const store::ListDeadLetters& command);
    store::CallResult run(const store::FindEarlierRequest& command);
    store::CallResult run(const store::LockEntity& command);
    store::CallResult run(const store::AdvanceSequence& command);
    store::CallResult run(const store::PutCheckpoint& command);
    store::CallResult run(const store::GetCheckpoint& command);
    store::CallResult run(const store::ListRecords& command);
    store::CallResult run(const store::Reap& command);
    store::CallResult run(const store::CountRecords& command);
    store::CallResult run(const store::PollInvalidations& command);
    store::CallResult run(const store::ListRoutes& command);
    store::CallResult run(const store::UpdateRoutes& command);
    store::CallResult run(const store::Probe& command);

    mutable std::mutex mutex_;
    std::int64_t now_ms_ = 1'700'000'000'000;
    std::map<store::RecordId, Row> rows_;
    std::map<ChunkKey, std::string> chunks_;
    std::map<store::RecordId, EntityLock> entity_locks_;     ///< by entity
    std::map<store::RecordId, std::int64_t> invalidations_;  ///< the time of each record's latest deletion
    std::vector<store::StoredRoute> routes_;
    std::vector<store::StoredInstance> instances_;
    std::int64_t schema_version_ = 1;
    std::list<Failure> failures_;
    std::optional<store::StoreError> outage_;
    std::map<std::string, std::size_t, std::less<>> call_counts_;
    std::size_t batches_ = 0;
    std::atomic<bool> distributed_ = false;
    std::function<void()> before_takeover_;
    bool paused_ = false;
    std::vector<std::shared_ptr<Waiter>> waiters_;
};

}  // namespace oncegate::test
