#include "idempotency/replay.hpp"

#include "core/record/replay_headers.hpp"
#include "http/routing/rewrite.hpp"
#include "idempotency/refresh.hpp"
#include "proxy/date.hpp"

namespace oncegate::idempotency {

namespace {

/// With `replay.mode: refresh`: whether the answer is of now, or as it was recorded.
constexpr std::string_view refreshed_field = "Idempotency-Refreshed";

Task<void> send_chunks(proxy::RequestContext& request, const core::Record& record, http::ResponseHead head) {
    const core::StoredResponse& stored = *record.response;
    store::GetChunk wanted;
    wanted.id = record.id;
    wanted.attempt = record.attempt;
    wanted.created_ms = record.created_ms;
    // The first chunk is fetched before the head goes out, so that a store that is away can still be told as a 503.
    auto chunk = co_await request.worker.store->get_chunk(wanted);
    auto& log = request.worker.shared.log;
    if (chunk.has_error()) log.warn_throttled("store", chunk.error().detail);
    if (chunk.has_error() || !*chunk) {
        core::Problem problem;
        problem.kind = core::ProblemKind::store_unavailable;
        problem.retry_after = std::chrono::seconds(1);
        co_return co_await request.refuse(std::move(problem), telemetry::Outcome::store_unavailable);
    }
    const http::Framing framing{http::Framing::Kind::length, stored.body_bytes};
    request.client.begin(std::move(head), framing);
    for (;;) {
        const std::string piece = std::move(**chunk);
        if (++wanted.index == stored.chunks) co_return co_await request.client.write_last(piece);
        co_await request.client.write(piece);
        if (request.client.gone()) co_return;
        chunk = co_await request.worker.store->get_chunk(wanted);
        if (chunk.has_error()) log.warn_throttled("store", chunk.error().detail);
        if (chunk.has_error() || !*chunk) co_return request.client.abort();
    }
}

/// With the fields that go to this client.
Task<void> send_recorded(proxy::RequestContext& request, const core::Record& record, http::Fields fields) {
    http::ResponseHead head;
    head.status = record.response->status;
    head.reason = core::recorded_reason(record);
    head.fields = std::move(fields);
    request.edit(head);
    if (record.response->chunks > 0) return send_chunks(request, record, std::move(head));
    return request.client.send(std::move(head), record.response->body);
}

Task<void> send_current(proxy::RequestContext& request, const core::Record& record, CurrentState current) {
    request.report.outcome = telemetry::Outcome::refreshed;
    request.report.replayed = true;
    request.report.attempt = record.attempt;
    current.head.fields = core::for_replay(current.head.fields, request.route.policy->replay, proxy::http_date_now());
    request.edit(current.head);
    co_await request.client.send(std::move(current.head), current.body);
}

}  // namespace

Task<void> replay(proxy::RequestContext& request, const core::Record& record) {
    const auto& rule = request.route.policy->replay;
    request.report.tracing.original = record.response->span;
    if (rule.mode == core::ReplayRule::Content::refresh) {
        auto current = co_await current_state(request, record);
        request.own_fields.add(refreshed_field, current ? "true" : "false");
        if (current) co_return co_await send_current(request, record, std::move(*current));
    }
    request.report.outcome = telemetry::Outcome::replayed;
    request.report.replayed = true;
    request.report.attempt = record.attempt;
    auto fields = core::for_replay(record.response->fields, rule, proxy::http_date_now());
    co_await send_recorded(request, record, std::move(fields));
}

Task<void> answer_first(proxy::RequestContext& request, const core::Record& record) {
    request.report.outcome = telemetry::Outcome::forwarded;
    return send_recorded(request, record, record.response->fields);
}

}  // namespace oncegate::idempotency
