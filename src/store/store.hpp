#pragma once
// The store interface that the proxy uses. Each io_context has its own Store, and all calls and results stay on that
// context's thread. An operation that fails with Certainty::uncertain may have been applied; after such a claim, the
// caller must not forward the request. The conformance tests are in tests/store/conformance.

#include <array>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

#include "async/task.hpp"
#include "base/result.hpp"
#include "store/command.hpp"
#include "store/operation.hpp"

namespace oncegate::store {

/// One unit of work for the store. Each alternative declares the type of its result (`Output`) and its metric label
/// (`name`).
using Call = std::variant<TryClaim, Complete, Release, MarkUnknown, Renew, Lookup, PutChunk, GetChunk, Delete,
                          DequeueDue, FindScanBound, Reschedule, DropRequest, FindRequest, ListDeadLetters,
                          FindAdjacentRequests, LockEntity, AdvanceSequence, ListRecords, Reap, CountRecords,
                          ReadCounts, ListRoutes, PutRoutes, Probe, FindGuard, SwapGuard, ExtendBlock, ReadSequence>;

template <class C, class... Calls>
inline constexpr bool is_call_among = (std::is_same_v<C, Calls> || ...);

/// Whether a call can share a batch with other calls. This is true of all calls in store/operation.hpp.
template <class C>
inline constexpr bool is_batched_call =
    is_call_among<C, TryClaim, Complete, Release, MarkUnknown, Renew, Lookup, PutChunk, GetChunk, Delete, Reschedule,
                  DropRequest, FindRequest, FindGuard, SwapGuard, ExtendBlock>;

/// Holds the error of a call or its `Output`.
using CallResult =
    std::variant<StoreError, ClaimOutcome, WriteResult, std::optional<Record>, std::optional<std::string>,
                 std::vector<DueRequest>, FindScanBound::Output, std::optional<DeliveryStatus>,
                 std::vector<DeliveryStatus>, LockEntity::Status, ListRecords::Page, AdvanceSequence::Output, Reaped,
                 std::optional<RecordCounts>, PublishedCounts, ListRoutes::Output, Probe::Output, FindGuard::Output,
                 FindAdjacentRequests::Output, std::monostate>;

// Every keyed request moves these variants, so a rare call must not enlarge them.
static_assert(sizeof(Call) == sizeof(std::variant<TryClaim>));
static_assert(sizeof(CallResult) == sizeof(std::variant<ClaimOutcome>));

/// The name of each call, in the order of the alternatives of Call.
inline constexpr auto call_names = []<class... Calls>(std::type_identity<std::variant<Calls...>>) {
    return std::array{Calls::name...};
}(std::type_identity<Call>());

inline std::string_view call_name(const Call& call) { return call_names[call.index()]; }

bool is_batched(const Call& call);

/// Returns true for the commands that every delivery with `order` needs. Queued commands of one such type share a
/// backend call, and therefore its round trips and its commit.
inline bool is_order_command(const Call& call) {
    return std::holds_alternative<LockEntity>(call) || std::holds_alternative<AdvanceSequence>(call) ||
           std::holds_alternative<FindAdjacentRequests>(call);
}

/// Returns the ID of the record that a batched call concerns. The ID of a guard is converted, because guards are
/// ordered and partitioned like records. Throws std::logic_error for any other call.
RecordId record_id(const Call& call);

/// Returns the approximate size of a call in bytes, for use with batch and queue limits.
std::size_t estimated_size(const Call& call);

/// Returns the record that a claim or lookup found, or null.
inline Record* existing_record(CallResult& result) {
    if (auto* found = std::get_if<std::optional<Record>>(&result)) return *found ? &**found : nullptr;
    return std::get_if<Record>(std::get_if<ClaimOutcome>(&result));
}

class Store {
 public:
    virtual ~Store() = default;

    /// Runs a call and returns its output: `co_await store.execute(std::move(claim))`. All calls share one queue limit
    /// and one deadline, store.timeout.
    template <class C>
    Task<StoreResult<typename C::Output>> execute(C call) {
        return unwrap<typename C::Output>(submit(Call(std::move(call))));
    }

    /// Implements execute(). Moves from `call` before it returns, and runs it when the returned task is awaited.
    virtual Task<CallResult> submit(Call&& call) = 0;

    /// Returns a finished record from the cache, or null if the caller must query the store. The record is the same one
    /// that a claim would return, but may be out of date by up to store.cache.max_age.
    virtual std::shared_ptr<const Record> peek(const RecordId&) { return nullptr; }

    /// Returns whether the last database call succeeded, or false before the first call. A failed command other than
    /// Probe does not change the value. Do not use it to decide how to handle a request.
    virtual bool reachable() const = 0;

    /// Closes the idle database connections of this store's own thread. The next call connects again.
    virtual void disconnect() {}

 private:
    template <class Output>
    static Task<StoreResult<Output>> unwrap(Task<CallResult> call) {
        auto result = co_await std::move(call);
        if (auto* output = std::get_if<Output>(&result)) co_return std::move(*output);
        if (auto* error = std::get_if<StoreError>(&result)) co_return std::move(*error);
        co_return maybe_applied(StoreError::Kind::rejected, "the store returned an unexpected result type");
    }
};

}  // namespace oncegate::store
