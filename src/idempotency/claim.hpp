#pragma once
// Claims idempotency keys. A claim is the exclusive right to execute the request for one key, or to change its record.
// Client requests, background deliveries and operators all obtain it from claim_key().

#include "config/config.hpp"
#include "idempotency/finalizer.hpp"

namespace oncegate::idempotency {

using RecordPtr = std::shared_ptr<const core::Record>;

/// Returns true if the record has its final result.
inline bool is_finished(const core::Record& record) {
    return record.state == core::State::completed || record.state == core::State::not_replayable;
}

/// A claim that the store has granted. A caller that sends the request gives it to an Attempt.
struct Grant {
    store::FencingToken token;
    base::SteadyClock::time_point requested_at;  ///< This process counts the lease from this time.
    bool after_expiry = false;                   ///< The claim replaced an expired record.

    /// Returns true if the claim replaced an attempt with an unknown outcome.
    bool took_over() const { return token.attempt > 1; }
};

/// The claim, or the record that prevented it.
using ClaimResult = store::StoreResult<std::variant<Grant, RecordPtr>>;

/// Returns the parameters for a claim of the record `id`, with the lifetimes of the route's policy.
store::Claim claim_for(const config::Route& route, const core::RecordId& id, core::Fingerprint fingerprint);

/// Claims a key with a new owner token. If `previous` is not null, it is an `unknown` record that the claim takes over,
/// provided that no attempt has changed the record since it was read. If it has expired, a new record is created.
///
/// A claim that fails but may have taken effect is undone: by `finalizer` in the background, or with a single try if
/// `finalizer` is null. The arguments must stay valid until the task ends.
Task<ClaimResult> claim_key(store::Store& store, Finalizer* finalizer, store::Claim claim,
                            const core::Record* previous = nullptr);

/// Like claim_key(), for a caller that has no request of its own. It takes over `previous` and keeps its route and
/// trace. If the record no longer exists, the key stays free and the result is a null RecordPtr.
Task<ClaimResult> take_over(store::Store& store, Finalizer* finalizer, store::Claim claim,
                            const core::Record& previous);

/// Returns the write that ends the takeover with `token` and gives the record back to the attempt in `previous`. That
/// attempt can then still record a late response.
store::MarkUnknown restore(const store::FencingToken& token, const core::Record& previous);

}  // namespace oncegate::idempotency
