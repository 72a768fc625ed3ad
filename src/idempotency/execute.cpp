#include "idempotency/execute.hpp"

#include <fmt/format.h>

#include "core/record/attempt_token.hpp"
#include "http/field_list.hpp"
#include "http/retry_after.hpp"
#include "http/routing/rewrite.hpp"
#include "idempotency/store_call.hpp"
#include "proxy/date.hpp"

namespace oncegate::idempotency {

namespace {

/// A response body up to this size is stored in the record itself. A larger body is stored in separate chunks.
constexpr std::uint64_t max_inline_body = 256U << 10;

core::Storability response_storability(const core::Policy& policy, const http::Fields& fields) {
    auto storability = core::Storability::replayable;
    if (!policy.record.respect_no_store) return storability;
    http::for_each_element(fields.combined("Cache-Control").value_or(""), [&](std::string_view directive) {
        if (base::iequals(directive, "no-store")) storability = core::Storability::no_store;
    });
    return storability;
}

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
    upstream_.prepare(std::move(head), body.length, transparent_ ? http::Handoff::reuse : request_.upstream().handoff);
    do {
        const auto connected = co_await upstream_.connect(on_refused);
        if (!connected) co_return co_await record_failure(connected.error());
        // Check the lease immediately before sending. If this process was paused or could not reach the store, the
        // lease may have expired and another instance may now own the key.
        const bool owns_claim = co_await confirm_lease();
        // With `handoff: expect`, the upstream may already have responded to the head alone.
        const bool unsent = upstream_.stream().send_state() == http::SendState::not_sent;
        const auto* cause = recorder_.claim().before_send ? "cannot store the start of the delivery"
                                                          : "lease expired before forwarding";
        if (!owns_claim && unsent) co_return co_await record_unsent(cause);
    } while (upstream_.needs_new_connection());
    const auto response = co_await upstream_.send(std::move(body), proxy::UpstreamRequest::OnDisconnect::proceed);
    if (!response) co_return co_await record_failure(response.error());
    co_return co_await receive(*response);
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
    const auto valid_until = std::chrono::steady_clock::now() + policy_.lease - policy_.lease / 10;
    const auto renewed = co_await timed(request_, "renew", store_.renew(renewal));
    co_return renewed.has_value() &&
        *renewed == store::WriteResult::applied&& std::chrono::steady_clock::now() < valid_until;
}

Task<Reply> Execution::record_unsent(std::string_view cause) {
    co_await upstream_.finish();
    request_.warn("route", fmt::format("{}; the request was not sent", cause));
    const core::UpstreamOutcome outcome = core::Failure{core::Failure::Cause::unreachable, http::SendState::not_sent};
    co_await recorder_.record(classify(outcome), outcome, nullptr);
    co_return proxy::rejection(core::ProblemKind::overloaded,
                               "The request was not forwarded because the state of its idempotency key could not be "
                               "confirmed. Retry with the same key.");
}

Task<Reply> Execution::record_failure(core::Failure failure) {
    co_await upstream_.finish();
    const core::UpstreamOutcome outcome = failure;
    const auto disposition = classify(outcome);
    auto error = proxy::rejection(proxy::problem_kind(failure));
    if (disposition == core::Disposition::complete_failure) {
        auto response = proxy::render(error.problem, &request_.route, request_.client);
        response.head.fields.add("Date", proxy::http_date_now());
        co_return co_await record_buffered(disposition, outcome, std::move(response.head), std::move(response.body));
    }
    co_await recorder_.record(disposition, outcome, nullptr);
    if (upstream_committed()) co_return co_await committed_reply(nullptr);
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
    const auto outcome_field = received.fields.combined("Idempotency-Outcome").value_or("");
    const core::UpstreamResponse outcome{received.status, response_storability(policy_, received.fields), outcome_field,
                                         http::retry_after(received.fields)};
    auto head = http::for_client(received, proxy::http_date_now());
    const bool streaming = is_streaming(head);
    std::string body;
    for (auto part = upstream_.read_available();;) {
        if (!part) co_return co_await record_failure(part.error());
        body.append(part->data);
        if (streaming || body.size() > std::min(max_inline_body, policy_.record.body_limit)) {
            co_return co_await receive_stream(std::move(head), outcome, std::move(body), part->last);
        }
        if (part->last) break;
        part = co_await upstream_.read();
    }
    co_await upstream_.finish();
    co_return co_await record_buffered(classify(outcome), outcome, std::move(head), std::move(body));
}

Task<Reply> Execution::record_buffered(core::Disposition disposition, core::UpstreamOutcome outcome,
                                       http::ResponseHead head, std::string body) {
    auto response = stored_head(head);
    response->body_bytes = body.size();
    response->body = std::move(body);
    co_await recorder_.record(disposition, outcome, response);

    const auto* failure = std::get_if<core::Failure>(&outcome);
    const auto* received = failure == nullptr ? response.get() : nullptr;
    if (upstream_committed()) co_return co_await committed_reply(received);
    if (recorder_.result().write != AttemptResult::Write::applied && !transparent_)
        request_.response_fields.add("Idempotency-Recorded", "false");
    FirstResponse reply{std::move(head), std::move(response)};
    if (failure != nullptr) reply.outcome = proxy::outcome_of(proxy::problem_kind(*failure));
    co_return std::move(reply);
}

Task<Reply> Execution::receive_stream(http::ResponseHead head, core::UpstreamResponse outcome, std::string withheld,
                                      bool last) {
    auto response = stored_head(head);
    const auto length = upstream_.stream().declared_length();
    std::shared_ptr<const core::Record> committed;
    if (policy_.expose_token && !transparent_) committed = co_await recorder_.find_committed();
    if (committed) {
        co_await upstream_.finish();
        response->body_bytes = length.value_or(committed->response->body_bytes);
        matches_committed(*response, committed.get());
        co_return Committed{std::move(committed)};
    }

    ChunkWriter chunks(request_, store_, token_);
    const bool recordable = classify(outcome) == core::Disposition::complete;
    if (!recordable) chunks.discard();
    const bool streaming = is_streaming(head);
    auto& client = request_.client;
    request_.edit_response(head);
    request_.info.outcome = telemetry::Outcome::forwarded;
    client.start_response(std::move(head), length);
    co_await chunks.add(withheld);
    while (!last) {
        if (streaming) {
            co_await client.write(withheld);
            withheld.clear();
        }
        // Stop reading if the body is neither recorded nor relayed, because the response might never end.
        if (chunks.is_discarded() && client.disconnected()) break;
        const auto part = co_await upstream_.read();
        if (!part) {
            client.stream().reset();  // Abort the response now, because the store write may be slow.
            request_.info.outcome = proxy::outcome_of(proxy::problem_kind(part.error()));
            co_await record_failure(part.error());
            co_return StreamEnd();
        }
        last = part->last;
        if (part->data.empty()) continue;
        if (!withheld.empty()) co_await client.write(withheld);
        withheld = part->data;
        co_await chunks.add(withheld);
    }
    co_await upstream_.finish();
    co_await chunks.flush();

    if (recordable && chunks.is_discarded()) outcome.storability = core::Storability::too_large;
    response->chunks = chunks.count();
    response->body_bytes = chunks.bytes();
    co_await recorder_.record(classify(outcome), outcome, response, chunks.take_pending());
    if (upstream_committed()) {
        committed = co_await recorder_.find_committed();
        if (!matches_committed(*response, committed.get())) co_return StreamEnd();
    }
    co_return StreamEnd{std::move(withheld)};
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

std::shared_ptr<core::StoredResponse> Execution::stored_head(const http::ResponseHead& head) const {
    auto response = std::make_shared<core::StoredResponse>();
    response->status = head.status;
    response->reason = head.reason;
    response->fields = head.fields;
    response->span = request_.info.tracing.span;
    for (const auto& name : policy_.record.exclude_headers) response->fields.remove(name);
    return response;
}

/// Returns true if each part of the response body must be sent to the client as soon as it arrives.
bool Execution::is_streaming(const http::ResponseHead& head) const {
    constexpr std::string_view event_stream = "text/event-stream";
    return transparent_ ||
           base::iequals(head.fields.find("Content-Type").value_or("").substr(0, event_stream.size()), event_stream);
}

}  // namespace oncegate::idempotency
