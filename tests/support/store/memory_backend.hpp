#pragma once
// A store in memory for tests: the real rules, a clock that is moved by hand, and faults on demand. Several backends
// (also on several threads) may share one database.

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

/// "dequeue_due", "postpone" and so on.
std::string_view name_of(const store::Command& command);

class MemoryDatabase final : public store::Database {
 public:
    /// Whether a failing operation has had its effect all the same.
    enum class When : std::uint8_t { before_applying, after_applying };

    MemoryDatabase();
    ~MemoryDatabase() override;

    std::unique_ptr<store::Backend> connect(Executor executor) override;
    std::size_t connections_per_thread() const override { return 1; }
    Result<void, Error> migrate() override { return {}; }
    std::string migration_sql() const override { return {}; }
    Result<void, Error> check() override { return {}; }
    std::string log_secret() override { return {}; }

    /// The store's clock.
    std::int64_t now_ms() const;
    void advance(store::milliseconds by);

    /// What invalidations() says of the schema from now on.
    void set_schema_version(std::int64_t version);

    /// The next `times` operations or commands called `operation` ("claim", "dequeue_due", ...; empty: any) get this
    /// fault.
    void fail_next(store::StoreError fault, When when, std::string_view operation = {}, std::size_t times = 1);

    /// Every operation gets this fault until recover(). Nothing is applied.
    void fail_always(store::StoreError fault);
    void recover();

    /// Batches wait from hold() on until let_go().
    void hold();
    void let_go();

    /// How many operations or commands called `operation` have been tried, faults included.
    std::size_t tried(std::string_view operation) const;
    /// How many batches have been applied.
    std::size_t batches() const;
    /// How many records there are, expired ones included.
    std::size_t records() const;
    std::vector<store::RecordId> ids() const;
    /// How many chunks there are, of whatever attempt.
    std::size_t chunks() const;

 private:
    friend class MemoryBackend;
    /// A request kept beside its record.
    struct Kept {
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
        std::optional<Kept> kept;
        std::optional<store::Checkpoint> checkpoint;
    };
    struct EntityLock {
        std::string sequence;  ///< delivered last
        store::RecordId holder{};
        std::int64_t expires_ms = 0;
    };
    struct Failure {
        store::StoreError fault;
        When when;
        std::string operation;
        std::size_t times;
    };
    struct ChunkName {
        store::RecordId id;
        store::OwnerToken owner;
        std::uint32_t index;
        friend auto operator<=>(const ChunkName&, const ChunkName&) = default;
    };
    struct Waiter;

    std::vector<store::OperationResult> apply(const store::Batch& batch);
    store::OperationResult apply_one(const store::Operation& operation);
    store::StoreResult<store::CommandResult> do_errand(const store::Command& command);
    /// What `apply` returns, unless a fault was ordered for operations called `name`.
    template <class Answer, class Apply>
    Answer apply_or_fail(std::string_view name, Apply apply);
    store::StoreResult<store::Reaped> reap(std::size_t limit);
    store::StoreResult<store::Invalidations> invalidations();
    store::Record read(const store::RecordId& id, const Row& row, core::State state) const;
    Row* find(const store::RecordId& id);
    /// The row when a request is kept beside it, and counts still.
    Row* find_kept(const store::RecordId& id);
    /// What is due between these times, the longest first.
    std::vector<std::pair<std::int64_t, store::RecordId>> due_between(std::int64_t from_ms, std::int64_t until_ms);
    store::DeliveryStatus status_of(const store::RecordId& id, const Row& row) const;
    bool is_running(const store::RecordId& id);
    std::size_t purge_entity_locks(std::size_t limit);

    store::OperationResult run(const store::Claim& operation);
    store::OperationResult run(const store::Complete& operation);
    store::OperationResult run(const store::Release& operation);
    store::OperationResult run(const store::MarkUnknown& operation);
    store::OperationResult run(const store::Renew& operation);
    store::OperationResult run(const store::PutChunk& operation);
    store::OperationResult run(const store::Lookup& operation);
    store::OperationResult run(const store::GetChunk& operation);
    store::OperationResult run(const store::Delete& operation);

    store::CommandResult run(const store::DequeueDue& command);
    store::CommandResult run(const store::FindScanBound& command);
    store::CommandResult run(const store::Reschedule& command);
    store::CommandResult run(const store::DropRequest& command);
    store::CommandResult run(const store::FindRequest& command);
    store::CommandResult run(const store::ListDeadLetters& command);
    store::CommandResult run(const store::LockEntity& command);
    store::CommandResult run(const store::AdvanceSequence& command);
    store::CommandResult run(const store::PutCheckpoint& command);
    store::CommandResult run(const store::GetCheckpoint& command);
    store::CommandResult run(const store::ListRecords& command);

    mutable std::mutex mutex_;
    std::int64_t now_ms_ = 1'700'000'000'000;
    std::map<store::RecordId, Row> rows_;
    std::map<ChunkName, std::string> chunks_;
    std::map<store::RecordId, EntityLock> turns_;        ///< by entity
    std::map<store::RecordId, std::int64_t> withdrawn_;  ///< when each was withdrawn last
    std::int64_t schema_version_ = 1;
    std::list<Failure> failures_;
    std::optional<store::StoreError> outage_;
    std::map<std::string, std::size_t, std::less<>> tried_;
    std::size_t batches_ = 0;
    bool held_ = false;
    std::vector<std::shared_ptr<Waiter>> waiters_;
};

}  // namespace oncegate::test
