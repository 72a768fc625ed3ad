#include "idempotency/execute.hpp"

#include <fmt/format.h>

#include "base/clock.hpp"
#include "base/text/ascii.hpp"
#include "core/policy/grpc.hpp"
#include "core/record/tokens.hpp"
#include "http/field_values.hpp"
#include "http/routing/rewrite.hpp"
#include "idempotency/response/late_reader.hpp"
#include "idempotency/store_call.hpp"
#include "proxy/date.hpp"

namespace oncegate::idempotency {

namespace {

/// A body of unknown length is streamed if it is still incomplete after this time. Many servers use chunked encoding
/// for ordinary responses, and buffering those lets the proxy report a truncated body or a store failure to the client.
constexpr codec::Timeout max_buffering_time{100};

}  // namespace

Task<Reply> Execution::send(http::RequestHead head, proxy::RequestBody body) {
    if (token_.attempt > 1) head.fields.set("Idempotency-Attempt", std::to_string(token_.attempt));
    if (policy_.expose_token)
        head.fields.set("Idempotency-Token", core::attempt_token(token_.id, token_.owner, token_.attempt));
    if (policy_.expose_token && token_.attempt > 1) {
        // Send the upstream the name of the last checkpoint that it saved, so that it can skip the steps that an
        // earlier attempt completed.
        const auto checkpoint = co_await get_checkpoint(request_, store_, token_);
        if (!checkpoint)
            co_return co_await record_unsent("cannot read the previous attempt's checkpoint from the store");
        if (*checkpoint) head.fields.set("Idempotency-Recovery-Point", (*checkpoint)->name);
    }

    using OnRefused = proxy::UpstreamRequest::OnRefused;
    // Shadow mode must not change how a request is sent, and stored requests have their own retry schedule.
    const auto on_refused = transparent_ || policy_.stores_requests() ? OnRefused::fail : OnRefused::retry;
    upstream_.prepare(std::move(head), body, transparent_ ? http::Handoff::reuse : request_.upstream().handoff);
    for (;;) {
        const auto connected = co_await upstream_.connect(on_refused);
        if (!connected) co_return co_await record_failure(connected.error());
        // Check the lease immediately before sending. If this process was paused or could not reach the store, the
        // lease may have expired and another instance may now own the key.
        const bool owns_claim = co_await confirm_lease();
        const auto* cause = recorder_.claim().before_send ? "cannot store the start of the delivery"
                                                          : "lease expired before forwarding";
        if (!owns_claim) co_return co_await record_unsent(cause);
        if (upstream_.needs_new_connection()) continue;
        const auto response = co_await upstream_.send(body, proxy::UpstreamRequest::OnDisconnect::proceed);
        if (response) co_return co_await receive(*response);
        if (!upstream_.was_refused()) co_return co_await record_failure(response.error());
    }
}

Task<bool> Execution::confirm_lease() {
    auto& claim = recorder_.claim();
    if (claim.before_send) {
        const bool ready = co_await claim.before_send(claim);
        if (!ready) co_return false;
        claim.before_send = nullptr;
    }
    // With ordered delivery, the lock on the message's entity is valid only while the lease is. If the lease expired
    // even briefly, a newer message may have been delivered, so renewing the lease is not enough.
    if (claim.sequence) co_return claim.lease.never_expired();
    if (claim.lease.is_valid()) co_return true;
    const store::Renew renewal{token_, policy_.lease};
    const auto valid_until = base::SteadyClock::now() + policy_.lease - policy_.lease / 10;
    const auto renewed = co_await timed(request_, "renew", store_.execute(renewal));
    co_return renewed.has_value() && *renewed == store::WriteResult::applied&& base::SteadyClock::now() < valid_until;
}

Task<Reply> Execution::record_unsent(std::string_view cause) {
    co_await upstream_.finish();
    request_.warn("route", fmt::format("{}; the request was not sent", cause));
    const core::UpstreamOutcome outcome = core::Failure{core::Failure::Cause::unreachable, http::SendState::not_sent};
    co_await recorder_.record(classify(outcome), outcome, nullptr);
    Reply error =
        proxy::rejection(core::ProblemKind::overloaded,
                         "The request was not forwarded because the state of its idempotency key could not be "
                         "confirmed. Retry with the same key.");
    if (is_superseded()) co_return co_await prefer_recorded(std::move(error));
    co_return std::move(error);
}

Task<Reply> Execution::record_failure(core::Failure failure) {
    const core::UpstreamOutcome outcome = failure;
    const auto disposition = classify(outcome);
    std::optional<upstream::PooledConnection> late;
    if (failure.cause == core::Failure::Cause::timeout && disposition == core::Disposition::unknown)
        late = co_await upstream_.detach();
    co_await upstream_.finish();
    auto error = proxy::rejection(proxy::problem_kind(failure));
    if (disposition == core::Disposition::complete_failure) {
        error.problem.reference = request_.reference();
        auto response = proxy::render(error.problem, &request_.route, request_.client);
        response.head.fields.add("Date", proxy::http_date_now());
        co_return co_await record_buffered(disposition, outcome, std::move(response.head), std::move(response.body));
    }
    co_await recorder_.record(disposition, outcome, nullptr);
    if (upstream_committed()) co_return co_await committed_reply(nullptr);
    if (is_superseded()) co_return co_await prefer_recorded(std::move(error));
    if (late) read_late_response(recorder_, std::move(*late), std::move(recording_));
    co_return std::move(error);
}

Task<Reply> Execution::record_probe_response(codec::BufferedResponse response) {
    core::UpstreamResponse outcome{response.head.status, response_storability(policy_, response.head.fields), {}};
    if (response.body.size() > policy_.record.body_limit) outcome.storability = core::Storability::too_large;
    const bool replayable = outcome.storability == core::Storability::replayable;
    return record_buffered(replayable ? core::Disposition::complete : core::Disposition::complete_unreplayable, outcome,
                           http::for_client(response.head, proxy::http_date_now()), std::move(response.body));
}

Task<Reply> Execution::receive(const http::ResponseHead& received) {
    ResponseOutcome outcome(request_, received, upstream_.response_delay());
    auto head = http::for_client(received, proxy::http_date_now());
    const bool streaming = is_streaming(head);
    std::optional<std::chrono::steady_clock::time_point> buffer_until;
    // A client can follow a redirect as soon as it has the head, so the key must be released before that.
    if (!upstream_.stream().declared_length() && !repeats_request(request_.head(), head))
        buffer_until = base::SteadyClock::now() + max_buffering_time;
    std::string body;
    auto part = upstream_.read_available();
    while (part) {
        body.append(part->data);
        outcome.examine(received, body);
        if (streaming || body.size() > max_buffered_bytes()) break;
        if (part->last) {
            auto trailers = outcome.finish(policy_, upstream_.stream().trailers(), body.size());
            co_await upstream_.finish();
            const core::UpstreamOutcome complete = outcome.get();
            co_return co_await record_buffered(classify(complete), complete, std::move(head), std::move(body),
                                               std::move(trailers));
        }
        auto wait = codec::Timeout::max();
        if (buffer_until) wait = std::chrono::ceil<codec::Timeout>(*buffer_until - base::SteadyClock::now());
        if (wait.count() <= 0) break;
        part = co_await upstream_.read_within(wait);
        if (part && part->data.empty() && !part->last) break;
    }
    recording_.emplace(recorder_, head, outcome);
    if (part) co_return co_await receive_stream(std::move(head), std::move(body), part->last);
    co_await recording_->body().add(request_, body);  // The rest may still arrive as a late response.
    co_return co_await record_failure(part.error());
}

Task<Reply> Execution::record_buffered(core::Disposition disposition, core::UpstreamOutcome outcome,
                                       http::ResponseHead head, std::string body, http::Fields trailers) {
    auto response = stored_head(request_, head);
    response->trailers = stored_fields(policy_, trailers);
    response->body_bytes = body.size();
    response->body = std::move(body);
    co_await recorder_.record(disposition, outcome, response);

    const auto* failure = std::get_if<core::Failure>(&outcome);
    const auto* received = failure == nullptr ? response.get() : nullptr;
    if (upstream_committed()) co_return co_await committed_reply(received);
    if (recorder_.result().write != AttemptResult::Write::applied && !transparent_)
        request_.response_fields.add("Idempotency-Recorded", "false");
    FirstResponse reply{std::move(head), std::move(trailers), std::move(response)};
    if (failure != nullptr) reply.outcome = proxy::outcome_of(proxy::problem_kind(*failure));
    if (is_superseded()) co_return co_await prefer_recorded(std::move(reply));
    co_return std::move(reply);
}

/// Streams the response, unless the record already holds one. `first` is the body data that has been read so far.
Task<Reply> Execution::receive_stream(http::ResponseHead head, std::string first, bool last) {
    std::shared_ptr<const core::Record> committed;
    if (policy_.expose_token && !transparent_) committed = co_await recorder_.find_committed();
    if (committed) {
        auto& response = recording_->response();
        response.body_bytes = upstream_.stream().declared_length().value_or(committed->response->body_bytes);
        co_await upstream_.finish();
        matches_committed(response, committed.get());
        co_return Committed{std::move(committed)};
    }
    // The response cannot be replaced once its head is sent, so check now if the key may have been taken over.
    if (!recorder_.claim().lease.is_valid()) {
        Reply reply = StreamEnd();
        reply = co_await prefer_recorded(std::move(reply));
        if (is_superseded()) {
            co_await upstream_.finish();
            log_stale_completion(request_.process, request_.metrics(), token_.id);
            co_return std::move(reply);
        }
    }
    auto relaying =
        async::on_exception(relay_and_record(std::move(head), {first, last}), [this] { return abort_relay(); });
    co_return co_await std::move(relaying);
}

/// Reads and stores the body at the upstream's pace. Every part except the last is queued for the client immediately.
Task<Reply> Execution::relay_and_record(http::ResponseHead head, codec::BodyPart part) {
    auto& body = recording_->body();
    const bool streaming = is_streaming(head);
    const auto length = upstream_.stream().declared_length();
    const bool may_replay = !transparent_ && length.value_or(0) <= policy_.record.body_limit;
    request_.edit_response(head);
    request_.info.outcome = telemetry::Outcome::forwarded;
    // HTTP/1.1 can carry the trailers of a gRPC call only if the response has no length.
    const bool is_grpc = http::is_grpc(request_.head().fields) && http::is_grpc(head.fields);
    request_.client.start_response(std::move(head), is_grpc ? codec::BodyLength() : length);
    if (!part.last) relay_ = std::make_unique<ResponseRelay>(recorder_.engine().executor, request_);
    for (;;) {
        co_await body.add(request_, part.data);
        if (part.last) break;
        using WhenFull = ResponseRelay::WhenFull;
        const auto when_full = may_replay && !body.is_discarded() ? WhenFull::abort : WhenFull::wait;
        co_await relay_->push(part.data, when_full);
        // Stop reading a body that is neither recorded nor relayed if it might never end.
        const bool may_be_endless = streaming || body.bytes() > max_buffered_bytes();
        if (may_be_endless && body.is_discarded() && request_.client.disconnected()) break;
        const auto next = co_await upstream_.read();
        if (!next) {
            // Abort the response now, because the store write may be slow. A gRPC call ends with a status instead.
            if (!is_grpc) request_.client.stream().reset();
            request_.info.outcome = proxy::outcome_of(proxy::problem_kind(next.error()));
            co_await record_failure(next.error());
            co_await relay_->close();
            if (!is_grpc) co_return StreamEnd();
            const auto error = proxy::rejection(proxy::problem_kind(next.error()));
            request_.client.set_trailers(core::grpc_trailers(error.problem));
            co_return StreamEnd{std::string()};
        }
        part = *next;
    }
    StreamEnd end{std::string(part.data)};
    recording_->set_trailers(policy_, upstream_.stream().trailers());
    request_.client.set_trailers(recording_->trailers());
    co_await upstream_.finish();
    co_await recording_->finish(recorder_);

    // The client must not receive a complete response that differs from the recorded one.
    if (upstream_committed()) {
        const auto committed = co_await recorder_.find_committed();
        if (!matches_committed(recording_->response(), committed.get())) request_.client.stream().reset();
    } else if (is_superseded() && !transparent_) {
        const auto superseding = co_await recorder_.find_superseding();
        if (superseding) request_.client.stream().reset();
    }
    if (relay_) co_await relay_->close();
    co_return std::move(end);
}

Task<void> Execution::abort_relay() {
    request_.client.stream().reset();
    if (relay_) co_await relay_->close();
}

/// Returns a replay if the record was taken over and completed, so that the client gets the same response as its
/// retries. Returns `own` otherwise.
Task<Reply> Execution::prefer_recorded(Reply own) {
    if (transparent_ || request_.client.disconnected()) co_return std::move(own);
    auto record = co_await recorder_.find_superseding();
    if (!record) co_return std::move(own);
    request_.response_fields.remove("Idempotency-Recorded");
    co_return Replayed{std::move(record)};
}

/// Builds the reply from the response that the upstream wrote to the store with its attempt token (`expose_token`). The
/// HTTP response in `received` is not sent, because the client must get the same response as later retries.
Task<Reply> Execution::committed_reply(const core::StoredResponse* received) {
    auto committed = co_await recorder_.find_committed();
    if (!committed) {
        co_return proxy::rejection(core::ProblemKind::store_unavailable,
                                   "The request was executed, but its recorded response is temporarily unavailable. "
                                   "Retry with the same key.");
    }
    if (received != nullptr) matches_committed(*received, committed.get());
    co_return Committed{std::move(committed)};
}

/// Returns true if the upstream's HTTP response matches the response that the upstream wrote to the store, and logs a
/// warning otherwise. Compares the status and the body length, and also the bodies if both are in memory. Headers are
/// not compared, because web servers add their own.
bool Execution::matches_committed(const core::StoredResponse& received, const core::Record* committed) const {
    if (committed != nullptr) {
        const auto& stored = *committed->response;
        const bool comparable = stored.chunks == 0 && received.body.size() == received.body_bytes;
        const bool same_body =
            received.body_bytes == stored.body_bytes && (!comparable || received.body == stored.body);
        if (received.status == stored.status && same_body) return true;
    }
    ++request_.metrics().response_mismatches;
    const auto status = committed != nullptr ? fmt::format(" (status {})", committed->response->status) : "";
    request_.warn("route", fmt::format("upstream response (status {}) differs from the response that the upstream "
                                       "committed to the store{}; using the committed response; key_hash {}",
                                       received.status, status, request_.info.key_hash));
    return false;
}

/// Returns true if the response is streamed from the start, whatever its size and speed.
bool Execution::is_streaming(const http::ResponseHead& head) const {
    constexpr std::string_view event_stream = "text/event-stream";
    return transparent_ ||
           base::iequals(head.fields.find("Content-Type").value_or("").substr(0, event_stream.size()), event_stream);
}

}  // namespace oncegate::idempotency
