#pragma once
// The store interface that the proxy uses. Each io_context has its own Store, and all calls and results stay on that
// context's thread. An operation that fails with Certainty::uncertain may have been applied; after such a claim, the
// caller must not forward the request. The conformance tests are in tests/store/conformance.

#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>

#include "async/task.hpp"
#include "base/result.hpp"
#include "store/command.hpp"
#include "store/operation.hpp"

namespace oncegate::store {

/// One unit of work for the store.
using Call = std::variant<Operation, Command>;

/// Holds the error of a call, the result of an operation or the result of a command.
using CallResult = std::variant<StoreError, ClaimOutcome, WriteResult, std::optional<Record>,
                                std::optional<std::string>, CommandResult>;

/// Returns the `T` that a Call or CallResult holds in its `Group` alternative, or null.
template <class Group, class T, class Variant>
T* get_nested(Variant& variant) {
    return std::get_if<T>(std::get_if<Group>(&variant));
}

/// Returns the record that a claim or lookup found, or null.
inline Record* existing_record(CallResult& result) {
    if (auto* found = std::get_if<std::optional<Record>>(&result)) return existing_record(*found);
    return get_nested<ClaimOutcome, Record>(result);
}

class Store {
 public:
    virtual ~Store() = default;

    /// Runs an operation or a command when the returned task is awaited. Moves from `call` before it returns. All calls
    /// share one queue limit and one deadline, store.timeout. Callers use the typed functions below.
    virtual Task<CallResult> submit(Call&& call) = 0;

    /// Returns a finished record from the cache, or null if the caller must query the store. The record is the same one
    /// that a claim would return, but may be out of date by up to store.cache.max_age.
    virtual std::shared_ptr<const Record> peek(const RecordId&) { return nullptr; }

    /// Returns whether the last database call succeeded, or false before the first call. A failed command other than
    /// Probe does not change the value. Do not use it to decide how to handle a request.
    virtual bool reachable() const = 0;

    /// Claims a key. The claim is committed synchronously before the call returns, so it survives any later crash.
    Task<StoreResult<ClaimOutcome>> claim(Claim op) { return apply<ClaimOutcome>(std::move(op)); }
    Task<StoreResult<WriteResult>> complete(Complete op) { return apply<WriteResult>(std::move(op)); }
    Task<StoreResult<WriteResult>> release(Release op) { return apply<WriteResult>(op); }
    Task<StoreResult<WriteResult>> mark_unknown(MarkUnknown op) { return apply<WriteResult>(std::move(op)); }
    Task<StoreResult<WriteResult>> renew(Renew op) { return apply<WriteResult>(op); }
    Task<StoreResult<WriteResult>> put_chunk(PutChunk op) { return apply<WriteResult>(std::move(op)); }
    Task<StoreResult<std::optional<Record>>> lookup(Lookup op) { return apply<std::optional<Record>>(op); }
    Task<StoreResult<std::optional<std::string>>> get_chunk(GetChunk op) {
        return apply<std::optional<std::string>>(op);
    }
    Task<StoreResult<WriteResult>> delete_record(Delete op) { return apply<WriteResult>(std::move(op)); }

    /// Runs a command and returns its output: `co_await store.execute(DequeueDue{})`.
    template <class C>
    Task<StoreResult<typename C::Output>> execute(C command) {
        return unwrap<typename C::Output, Command>(submit(Call(std::in_place_type<Command>, std::move(command))));
    }

 private:
    template <class T, class Op>
    Task<StoreResult<T>> apply(Op&& operation) {
        return unwrap<T, Operation>(submit(Call(std::in_place_type<Operation>, std::forward<Op>(operation))));
    }

    /// Awaits a call and extracts its output. `Kind` is Operation or Command.
    template <class T, class Kind>
    static Task<StoreResult<T>> unwrap(Task<CallResult> call) {
        auto result = co_await std::move(call);
        if (auto* error = std::get_if<StoreError>(&result)) co_return std::move(*error);
        if constexpr (std::is_same_v<Kind, Command>) {
            if (auto* output = get_nested<CommandResult, T>(result)) co_return std::move(*output);
        } else {
            if (auto* output = std::get_if<T>(&result)) co_return std::move(*output);
        }
        co_return maybe_applied(StoreError::Kind::rejected, "the store returned an unexpected result type");
    }
};

}  // namespace oncegate::store
