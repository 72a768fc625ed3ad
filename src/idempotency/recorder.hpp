#pragma once
// Ends a claim by writing the result of its attempt to the store. It never writes to the client.

#include "core/record/classify.hpp"
#include "idempotency/engine.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

struct AttemptResult {
    enum class Write : std::uint8_t {
        applied,
        deferred,    ///< The store failed, and the finalizer retries the write.
        superseded,  ///< Another attempt or an operator has taken over the record.
        committed,   ///< The upstream has completed the record in its own transaction.
    };
    Write write = Write::applied;
    core::Disposition disposition = core::Disposition::unknown;
    std::string reason;                   ///< A human-readable cause, unless the attempt completed.
    std::chrono::seconds retry_after{0};  ///< The upstream's Retry-After.
};

/// Owns a claim and writes the result of its attempt. Call either record() or finalize() once to end the claim.
class Recorder {
 public:
    /// All references must outlive the recorder.
    Recorder(Engine& engine, proxy::RequestContext& request, const core::Fingerprint& fingerprint, ActiveClaim claim)
        : engine_(engine), request_(request), fingerprint_(fingerprint), claim_(std::move(claim)) {}

    ActiveClaim& claim() { return claim_; }
    const AttemptResult& result() const { return result_; }

    /// Updates the record according to `disposition`. `pending` holds any chunks of `response` that are not yet stored.
    Task<void> record(core::Disposition disposition, core::UpstreamOutcome outcome,
                      std::shared_ptr<const core::StoredResponse> response,
                      std::unique_ptr<PendingBody> pending = nullptr);
    /// Applies `write` and notifies waiting duplicates in this process. On a store error, the finalizer retries it.
    Task<void> finalize(FinalWrite write, std::unique_ptr<PendingBody> pending = nullptr);
    /// Returns the record if the upstream has completed this attempt itself, which also ends the claim. Returns null if
    /// it has not or if the store fails.
    Task<std::shared_ptr<const core::Record>> find_committed();

 private:
    std::shared_ptr<const core::Record> completed_record(const store::Complete& write) const;

    Engine& engine_;
    proxy::RequestContext& request_;
    const core::Fingerprint& fingerprint_;
    ActiveClaim claim_;
    AttemptResult result_;
};

}  // namespace oncegate::idempotency
