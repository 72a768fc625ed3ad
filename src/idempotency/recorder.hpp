#pragma once
// Writes the result of a forwarding attempt to the store and gives up the claim on the idempotency key. Sending the
// response to the client is the caller's responsibility.

#include "core/record/classify.hpp"
#include "idempotency/engine.hpp"
#include "proxy/request_context.hpp"

namespace oncegate::idempotency {

struct AttemptResult {
    enum class Write : std::uint8_t {
        applied,
        deferred,    ///< The store failed, and the finalizer retries the write.
        superseded,  ///< Another attempt or an operator has taken over the record.
        committed,   ///< The upstream already wrote its response to the store, using the attempt token.
    };
    Write write = Write::applied;
    core::Disposition disposition = core::Disposition::unknown;
    /// Describes the upstream's status or failure for operators. Empty if the response was recorded normally.
    std::string reason;
    std::chrono::seconds retry_after{0};  ///< The upstream's Retry-After.
};

/// Holds the claim on an idempotency key during one attempt, and writes the attempt's result to the store. Call either
/// record() or finalize() once, when the attempt ends.
class Recorder {
 public:
    /// All references must outlive the recorder.
    Recorder(Engine& engine, proxy::RequestContext& request, const core::Fingerprint& fingerprint, ActiveClaim claim)
        : engine_(engine), request_(request), fingerprint_(fingerprint), claim_(std::move(claim)) {}

    Engine& engine() const { return engine_; }
    proxy::RequestContext& request() const { return request_; }
    const core::Fingerprint& fingerprint() const { return fingerprint_; }
    /// Returns the claim. After the attempt has ended, only its token remains valid.
    ActiveClaim& claim() { return claim_; }
    const AttemptResult& result() const { return result_; }
    core::Disposition classify(const core::UpstreamOutcome& outcome) const {
        return core::classify(*request_.route.policy, outcome, claim_.token.attempt);
    }

    /// Updates the record according to `disposition`. `pending` holds any chunks of `response` that are not yet stored.
    Task<void> record(core::Disposition disposition, core::UpstreamOutcome outcome,
                      std::shared_ptr<const core::StoredResponse> response,
                      std::unique_ptr<PendingBody> pending = nullptr);
    /// Sends `write` to the store and wakes any requests in this process that are waiting for the same key. If the
    /// store fails, the Finalizer retries the write in the background.
    Task<void> finalize(FinalWrite write, std::unique_ptr<PendingBody> pending = nullptr);
    /// Checks whether the upstream has written this attempt's response directly to the store, using the attempt token
    /// that it received in the Idempotency-Token header (`expose_token`). If so, this function stops renewing the
    /// lease, wakes any waiting duplicate requests, and returns the completed record. Returns null if the upstream has
    /// not written a response or the lookup fails.
    Task<std::shared_ptr<const core::Record>> find_committed();
    /// Returns the record if another attempt or an operator has completed it for the same request, and gives up the
    /// claim in that case. Returns null otherwise, or if the lookup fails.
    Task<std::shared_ptr<const core::Record>> find_superseding();

 private:
    std::shared_ptr<const core::Record> completed_record(const store::Complete& write) const;

    Engine& engine_;
    proxy::RequestContext& request_;
    const core::Fingerprint& fingerprint_;
    ActiveClaim claim_;
    AttemptResult result_;
};

}  // namespace oncegate::idempotency
