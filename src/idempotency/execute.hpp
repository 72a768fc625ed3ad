#pragma once
// Executes a claimed request and records its response.
//
// A small response is recorded before any of it is sent. A large or slow one streams to the client while it is stored,
// and its end is withheld until the record is complete. A response that the client has received in full is therefore
// already recorded, unless the store failed.

#include "idempotency/recorder.hpp"
#include "idempotency/reply.hpp"
#include "idempotency/response/recording.hpp"
#include "idempotency/response/relay.hpp"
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
    /// If a timeout leaves the outcome unknown, a background task continues to wait for the response.
    Task<Reply> record_failure(core::Failure failure);
    /// Stores `response` as the result of the original request. The response comes from an outcome probe: a GET of the
    /// `ask.get` URL, which confirmed that the upstream executed the request.
    Task<Reply> record_probe_response(codec::BufferedResponse response);

 private:
    Task<Reply> send(http::RequestHead head, proxy::RequestBody body);
    Task<bool> confirm_lease();
    Task<Reply> record_unsent(std::string_view cause);
    Task<Reply> receive(const http::ResponseHead& received);
    Task<Reply> receive_stream(http::ResponseHead head, std::string first, bool last);
    Task<Reply> relay_and_record(http::ResponseHead head, codec::BodyPart part);
    Task<void> abort_relay();
    Task<Reply> prefer_recorded(Reply own);
    Task<Reply> record_buffered(core::Disposition disposition, core::UpstreamOutcome outcome, http::ResponseHead head,
                                std::string body, http::Fields trailers = http::Fields());
    Task<Reply> committed_reply(const core::StoredResponse* received);
    bool matches_committed(const core::StoredResponse& received, const core::Record* committed) const;

    core::Disposition classify(const core::UpstreamOutcome& outcome) const { return recorder_.classify(outcome); }
    /// Returns the size above which a response body is streamed.
    std::uint64_t max_buffered_bytes() const { return std::min<std::uint64_t>(chunk_bytes, policy_.record.body_limit); }
    bool is_superseded() const { return recorder_.result().write == AttemptResult::Write::superseded; }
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
    std::optional<Recording> recording_;  ///< Set if the response is streamed or its body is incomplete.
    std::unique_ptr<ResponseRelay> relay_;
};

}  // namespace oncegate::idempotency
