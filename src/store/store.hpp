#pragma once
// The store as the proxy uses it. One object per io_context; every call from that context's thread, and the result is
// delivered there. An operation that ends in a StoreError with Certainty::uncertain may have been applied: after such a
// claim the caller must not forward. Conformance suite: tests/store.

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>

#include "async/task.hpp"
#include "base/result.hpp"
#include "store/command.hpp"
#include "store/operation.hpp"

namespace oncegate::store {

/// How many records there are, by what effective_state() says of them. One whose kept request is still to be sent
/// counts as in flight. Those whose outcome is open are counted, for a single one can matter; the others are estimates.
struct RecordCounts {
    std::uint64_t in_flight = 0;
    std::uint64_t unknown = 0;
    std::uint64_t completed = 0;
    std::uint64_t not_replayable = 0;
    std::uint64_t tombstones = 0;
};

/// What one step of removal did.
struct Reaped {
    std::size_t records = 0;             ///< that went; a completed record that became a tombstone counts
    bool more = false;                   ///< something that may go was left for the next step
    std::optional<RecordCounts> counts;  ///< when the step came to know it
};

class Store {
 public:
    virtual ~Store() = default;

    /// Durable before it returns (synchronous commit): a crash at any later point finds the claim.
    virtual Task<StoreResult<ClaimOutcome>> claim(Claim operation) = 0;
    virtual Task<StoreResult<WriteResult>> complete(Complete operation) = 0;
    virtual Task<StoreResult<WriteResult>> release(Release operation) = 0;
    virtual Task<StoreResult<WriteResult>> mark_unknown(MarkUnknown operation) = 0;
    virtual Task<StoreResult<WriteResult>> renew(Renew operation) = 0;
    virtual Task<StoreResult<WriteResult>> put_chunk(PutChunk operation) = 0;
    virtual Task<StoreResult<std::optional<Record>>> lookup(Lookup operation) = 0;
    virtual Task<StoreResult<std::optional<std::string>>> get_chunk(GetChunk operation) = 0;
    virtual Task<StoreResult<WriteResult>> delete_record(Delete operation) = 0;

    /// A finished record of this id that is known without asking, exactly as a claim would have met it; null: ask. May
    /// be answered from for as long as store.cache.max_age allows (ResponseCache).
    virtual std::shared_ptr<const Record> peek(const RecordId&) { return nullptr; }

    /// Runs a command between two batches. An error does not affect other operations or reachable(). Callers use
    /// execute(), which returns the command's own result type.
    virtual Task<StoreResult<CommandResult>> run(Command command) = 0;

    /// Runs a command and returns its output: `co_await store.execute(DequeueDue{})`.
    template <class C>
    Task<StoreResult<typename C::Output>> execute(C command) {
        auto result = co_await run(Command(std::move(command)));
        if (!result) co_return result.error();
        if (auto* output = std::get_if<typename C::Output>(&*result)) co_return std::move(*output);
        co_return maybe_applied(StoreError::Kind::refused, "the store answered another question");
    }

    /// What was withdrawn lately (Backend::invalidations). Waits its turn between batches; its fault says nothing about
    /// other operations and leaves reachable() as it is.
    virtual Task<StoreResult<Invalidations>> invalidations() = 0;

    /// One bounded step of removing what is past its expiry (Backend::reap says what may go, and how much at once).
    /// Waits its turn between batches; call again at once while it says that there is more. A step may remove pieces of
    /// bodies alone, and so no record. Its fault says nothing about other operations and leaves reachable() as it is.
    virtual Task<StoreResult<Reaped>> reap(std::size_t limit) = 0;

    /// Checks that the database is usable, connecting first if necessary.
    virtual Task<Result<void, Error>> probe() = 0;

    /// Whether the last contact succeeded (false before the first); for readiness, not for decisions.
    virtual bool reachable() const = 0;
};

}  // namespace oncegate::store
