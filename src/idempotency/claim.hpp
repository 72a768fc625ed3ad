#pragma once
// Claims idempotency keys. A claim is the exclusive right to execute the request for one key, or to change its record.
// Client requests, background deliveries and operators all obtain it from claim_key(), and only the Claim can end it.

#include "base/clock.hpp"
#include "config/config.hpp"
#include "store/store.hpp"

namespace oncegate::idempotency {

using core::RecordPtr;

// The ways in which a claim can end.

/// The request has a final result. If `response` is null, it cannot be replayed.
struct Completion {
    std::shared_ptr<const core::StoredResponse> response;
    core::Cause cause = {};
};
/// The request was not executed, so its key is free again.
struct Release {};
/// The request may have been executed.
struct UnknownOutcome {
    core::Cause cause;
    std::optional<store::Schedule> schedule = std::nullopt;  ///< For the stored request of a background attempt.
};
/// The record returns to the attempt from which it was taken over, which can then still record a late response. An
/// empty `cause` keeps the previous one.
struct GiveBack {
    core::Cause cause = {};
};
using Ending = std::variant<Completion, Release, UnknownOutcome, GiveBack>;

class Claim;

/// Undoes claims in the background.
class ClaimCleanup {
 public:
    virtual ~ClaimCleanup() = default;
    /// Undoes a claim under which nothing was sent, and whose last store call failed but may still take effect.
    virtual void abandon(const Claim& claim) = 0;
};

/// A claim that the store has granted. A caller that sends the request gives it to an Attempt. If it is destroyed
/// before it has ended, the outcome becomes unknown when the lease expires. The store must outlive it. Only the
/// Finalizer copies a claim, in order to repeat a write.
class Claim {
 public:
    Claim(Claim&&) = default;
    Claim& operator=(Claim&&) = default;

    const store::FencingToken& token() const { return token_; }
    /// Returns the time from which this process counts the lease.
    base::SteadyClock::time_point requested_at() const { return requested_at_; }
    /// Returns true if the claim replaced an attempt with an unknown outcome.
    bool took_over() const { return token_.attempt > 1; }
    bool replaced_expired_record() const { return after_expiry_; }
    const std::optional<core::GuardId>& guard() const { return guard_; }
    /// Returns true if the record has a guard that the store did not take with the claim. See take_guard().
    bool needs_guard() const { return guard_ && !has_guard_; }
    void mark_guard_taken() { has_guard_ = true; }

    /// Writes `ending`, unless another claim has superseded this one. After an error, the caller may repeat the call or
    /// give the claim to the Finalizer. A late response may replace an UnknownOutcome.
    Task<store::StoreResult<store::WriteResult>> end(const Ending& ending) const;
    /// Removes the effect of a claim under which nothing was sent, whether or not the store has granted it. Returns
    /// false if the store fails.
    Task<bool> undo() const;

 private:
    friend class Finalizer;
    friend Task<store::StoreResult<std::variant<Claim, RecordPtr>>> claim_key(store::Store&, ClaimCleanup*,
                                                                              store::TryClaim, RecordPtr);
    Claim(store::Store& store, const store::FencingToken& token, RecordPtr previous)
        : store_(&store), token_(token), previous_(std::move(previous)) {}
    Claim(const Claim&) = default;

    store::Store* store_;
    store::FencingToken token_;
    RecordPtr previous_;  ///< The record that the caller asked to take over, or null.
    base::SteadyClock::time_point requested_at_ = base::SteadyClock::now();
    std::optional<core::GuardId> guard_;
    bool has_guard_ = false;
    bool after_expiry_ = false;
};

/// The claim, or the record that prevented it.
using ClaimResult = store::StoreResult<std::variant<Claim, RecordPtr>>;

/// Returns the parameters for a claim of the record `id`, with the lifetimes of the route's policy.
store::TryClaim claim_for(const config::Route& route, const core::RecordId& id, core::Fingerprint fingerprint);

/// Claims a key with a new owner token. If `previous` is not null, it is an `unknown` record that the claim takes over,
/// provided that no attempt has changed the record since it was read. If it has expired, a new record is created.
///
/// A claim that fails but may have taken effect is undone: by `cleanup` in the background, or with a single try if
/// `cleanup` is null. The arguments must stay valid until the task ends.
///
/// Cancellation does not undo the claim. If the store applies it, the record stays in flight until its lease expires,
/// and its outcome is then unknown.
Task<ClaimResult> claim_key(store::Store& store, ClaimCleanup* cleanup, store::TryClaim operation, RecordPtr previous);

/// Like claim_key(), for a caller that has no request of its own. It takes over `previous` and keeps its route and
/// trace. If the record no longer exists, the key stays free and the result is a null RecordPtr.
Task<ClaimResult> take_over(store::Store& store, ClaimCleanup* cleanup, store::TryClaim operation,
                            const core::Record& previous);

}  // namespace oncegate::idempotency
