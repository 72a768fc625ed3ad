#pragma once
// Compares a request with the records of its key.

#include "core/record/decide.hpp"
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
    /// Compares the fingerprint and, unless `is_same_caller`, the credentials. Logs a credential that differs.
    core::DecisionInput compare(const core::Record& record, bool is_same_caller = false) const;
    /// Returns the error for core::Reject, and explains how the request differs from `record`.
    proxy::Rejection rejection(core::ProblemKind kind, const core::Record& record) const;

 private:
    const KeyedRequest& keyed_;
    std::optional<core::Fingerprint> recomputed_;
    bool is_comparable_ = true;
};

}  // namespace oncegate::idempotency
