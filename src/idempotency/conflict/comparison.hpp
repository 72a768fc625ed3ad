#pragma once
// Compares a request with the records of its key.

#include "core/record/match.hpp"
#include "idempotency/identity.hpp"

namespace oncegate::idempotency {

/// Keeps the request's fingerprint in the form of the record with which it is compared. The request must outlive it.
class Comparison {
 public:
    explicit Comparison(const KeyedRequest& keyed) : keyed_(keyed) {}

    const core::Fingerprint& fingerprint() const { return recomputed_ ? *recomputed_ : keyed_.fingerprint; }
    /// Computes fingerprint() with the settings saved in `stored`, so that a retry still matches after the route's
    /// `fingerprint` settings change.
    Task<Result<void, proxy::Rejection>> adopt_spec(const core::Fingerprint& stored);
    /// Returns the argument of core::match_record() for a record whose settings fingerprint() has.
    core::Presented presented() const;
    /// Returns the error for `mismatch`, and explains how the request differs from `record`. Logs a credential that
    /// differs.
    proxy::Rejection rejection(const core::Mismatch& mismatch, const core::Record& record) const;

 private:
    const KeyedRequest& keyed_;
    std::optional<core::Fingerprint> recomputed_;
    bool is_comparable_ = true;
};

}  // namespace oncegate::idempotency
