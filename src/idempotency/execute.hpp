#pragma once
// Executes a claimed request and records its response.
//
// A small response is recorded before any of it is sent. A large one streams to the client while its chunks are stored,
// and its last part is withheld until the record is complete. A response that the client has received in full is
// therefore already recorded, unless the store failed. Event streams and shadow mode are exceptions: their data is sent
// as soon as it arrives.

#include "idempotency/recorder.hpp"
#include "idempotency/reply.hpp"
#include "proxy/upstream_request.hpp"

namespace oncegate::idempotency {

/// One attempt to execute a request whose idempotency key is claimed. Call exactly one public function. Each writes the
/// attempt's result to the store, gives up the claim, and returns the reply that the caller must send to the client.
class Execution {
 public:
    Execution(store::Store& store, proxy::RequestContext& request, Recorder& recorder)
        : store_(store), request_(request), recorder_(recorder), token_(recorder.claim().token), upstream_(request) {}

    /// Forwards the request at most once.
    Task<Reply> forward(http::RequestHead head, proxy::RequestBody body) {
        return upstream_.run(send(std::move(head), std::move(body)));
    }
    /// Updates the record for an attempt that got no complete response. Depending on `failure` and the policy, this
    /// releases the key, marks the outcome as unknown, or stores a 502 or 504 error. Sends nothing to the upstream.
    Task<Reply> record_failure(core::Failure failure);
    /// Stores `response` as the result of the original request. The response comes from an outcome probe: a GET of the
    /// `ask.get` URL, which confirmed that the upstream executed the request.
    Task<Reply> record_probe_response(codec::BufferedResponse response);

 private:
    Task<Reply> send(http::RequestHead head, proxy::RequestBody body);
    Task<bool> confirm_lease();
    Task<Reply> record_unsent(std::string_view cause);
    Task<Reply> receive(const http::ResponseHead& received);
    Task<Reply> receive_stream(http::ResponseHead head, core::UpstreamResponse outcome, std::string withheld,
                               bool last);
    Task<Reply> record_buffered(core::Disposition disposition, core::UpstreamOutcome outcome, http::ResponseHead head,
                                std::string body);
    Task<Reply> committed_reply(const core::StoredResponse* received);
    bool matches_committed(const core::StoredResponse& received, const core::Record* committed) const;

    std::shared_ptr<core::StoredResponse> stored_head(const http::ResponseHead& head) const;
    core::Disposition classify(const core::UpstreamOutcome& outcome) const {
        return core::classify(policy_, outcome, token_.attempt);
    }
    bool is_streaming(const http::ResponseHead& head) const;
    bool upstream_committed() const {
        return !transparent_ && recorder_.result().write == AttemptResult::Write::committed;
    }

    store::Store& store_;
    proxy::RequestContext& request_;
    const core::Policy& policy_ = *request_.route.policy;
    /// In shadow mode the client gets the upstream's response unchanged and without delay.
    const bool transparent_ = policy_.mode == core::Mode::shadow;
    Recorder& recorder_;
    store::FencingToken token_;
    proxy::UpstreamRequest upstream_;
};

}  // namespace oncegate::idempotency
