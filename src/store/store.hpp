#pragma once
// The store interface that the proxy uses. Each io_context has its own Store, and all calls and results stay on that
// context's thread. An operation that fails with Certainty::uncertain may have been applied; after such a claim, the
// caller must not forward the request. The conformance tests are in tests/store/conformance.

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

/// The number of records in each effective state. A record whose stored request awaits delivery counts as in flight.
/// In-flight and `unknown` records are counted by a full scan, because even one may need an operator's attention. The
/// other numbers are estimated from samples.
struct RecordCounts {
    std::uint64_t in_flight = 0;
    std::uint64_t unknown = 0;
    std::uint64_t completed = 0;
    std::uint64_t not_replayable = 0;
    std::uint64_t tombstones = 0;
};

/// The result of one reap() step.
struct Reaped {
    std::size_t records = 0;             ///< records deleted or converted to tombstones
    bool more = false;                   ///< more work remains for the next step
    std::optional<RecordCounts> counts;  ///< the latest record counts, if available
};

class Store {
 public:
    virtual ~Store() = default;

    /// Claims a key. The claim is committed synchronously before the call returns, so it survives any later crash.
    virtual Task<StoreResult<ClaimOutcome>> claim(Claim operation) = 0;
    virtual Task<StoreResult<WriteResult>> complete(Complete operation) = 0;
    virtual Task<StoreResult<WriteResult>> release(Release operation) = 0;
    virtual Task<StoreResult<WriteResult>> mark_unknown(MarkUnknown operation) = 0;
    virtual Task<StoreResult<WriteResult>> renew(Renew operation) = 0;
    virtual Task<StoreResult<WriteResult>> put_chunk(PutChunk operation) = 0;
    virtual Task<StoreResult<std::optional<Record>>> lookup(Lookup operation) = 0;
    virtual Task<StoreResult<std::optional<std::string>>> get_chunk(GetChunk operation) = 0;
    virtual Task<StoreResult<WriteResult>> delete_record(Delete operation) = 0;

    /// Returns a finished record from the cache, or null if the caller must query the store. The record is the same one
    /// that a claim would return, but may be out of date by up to store.cache.max_age.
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
        co_return maybe_applied(StoreError::Kind::rejected, "the store returned an unexpected result type");
    }

    /// Returns the notices of recently deleted records, for the response cache (see Backend::invalidations). The query
    /// runs between two batches. An error does not affect other operations or reachable().
    virtual Task<StoreResult<Invalidations>> invalidations() = 0;

    /// Deletes a limited amount of expired data between two batches (see Backend::reap). Call it again immediately
    /// while Reaped::more is set. A step may delete only chunks and therefore report no records. An error does not
    /// affect other operations or reachable().
    virtual Task<StoreResult<Reaped>> reap(std::size_t limit) = 0;

    /// Checks that the database is usable, connecting first if necessary.
    virtual Task<Result<void, Error>> probe() = 0;

    /// Returns whether the last database call succeeded, or false before the first call. Use it only for readiness
    /// checks, not to decide how to handle a request.
    virtual bool reachable() const = 0;
};

}  // namespace oncegate::store
