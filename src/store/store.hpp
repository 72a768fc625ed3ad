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

template <class T>
using StoreResult = Result<T, StoreError>;

/// How many records there are, by what judge() says of them. One whose kept request is still to be sent counts as in
/// flight. Those whose outcome is open are counted, for a single one can matter; the others are estimates.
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
    std::optional<RecordCounts> census;  ///< when the step came to know it
};

class Store {
 public:
    virtual ~Store() = default;

    /// Durable before it returns (synchronous commit): a crash at any later point finds the claim (R57).
    virtual Task<StoreResult<ClaimOutcome>> claim(Claim operation) = 0;
    virtual Task<StoreResult<WriteResult>> complete(Complete operation) = 0;
    virtual Task<StoreResult<WriteResult>> release(Release operation) = 0;
    virtual Task<StoreResult<WriteResult>> mark_unknown(MarkUnknown operation) = 0;
    virtual Task<StoreResult<WriteResult>> renew(Renew operation) = 0;
    virtual Task<StoreResult<WriteResult>> put_chunk(PutChunk operation) = 0;
    virtual Task<StoreResult<std::optional<Record>>> lookup(Lookup operation) = 0;
    virtual Task<StoreResult<std::optional<std::string>>> get_chunk(GetChunk operation) = 0;
    virtual Task<StoreResult<WriteResult>> withdraw(Delete operation) = 0;

    /// A finished record of this id that is known without asking, exactly as a claim would have met it; null: ask. May
    /// be answered from for as long as store.cache.max_age allows (ResponseCache).
    virtual std::shared_ptr<const Record> peek(const RecordId&) { return nullptr; }

    /// Does one errand (errand.hpp) in its turn between batches. Its fault says nothing about other operations and
    /// leaves reachable() as it is. ask() is the way to call it.
    virtual Task<StoreResult<CommandResult>> run(Command errand) = 0;

    /// An errand with the answer that is its own: `co_await store.ask(DequeueDue{})`.
    template <class OneErrand>
    Task<StoreResult<typename OneErrand::Answer>> ask(OneErrand errand) {
        auto answer = co_await run(Command(std::move(errand)));
        if (answer.has_error()) co_return std::move(answer).error();
        auto* ours = std::get_if<typename OneErrand::Answer>(&*answer);
        if (ours != nullptr) co_return std::move(*ours);
        co_return StoreError{StoreError::Kind::refused, StoreError::Certainty::uncertain,
                             "the store answered another question"};
    }

    /// What was withdrawn lately (Backend::withdrawn). Waits its turn between batches; its fault says nothing about
    /// other operations and leaves reachable() as it is.
    virtual Task<StoreResult<Invalidations>> withdrawn() = 0;

    /// One bounded step of removing what is past its expiry (Backend::reap says what may go, and how much at once).
    /// Waits its turn between batches; call again at once while it says that there is more. A step may remove pieces of
    /// bodies alone, and so no record. Its fault says nothing about other operations and leaves reachable() as it is.
    virtual Task<StoreResult<Reaped>> reap(std::size_t limit) = 0;

    /// Reaches for the database, connecting when it must; an empty string, or what keeps it from being used.
    virtual Task<std::string> probe() = 0;

    /// Whether the last contact succeeded (false before the first); for readiness, not for decisions.
    virtual bool reachable() const = 0;
};

}  // namespace oncegate::store
