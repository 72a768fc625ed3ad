#include "idempotency/reply.hpp"

#include "core/record/replay_headers.hpp"
#include "idempotency/refresh.hpp"
#include "idempotency/store_call.hpp"
#include "proxy/date.hpp"

namespace oncegate::idempotency {

namespace {

Task<void> send_chunks(proxy::RequestContext& request, store::Store& store, const core::Record& record,
                       http::ResponseHead head, http::Fields trailers) {
    store::GetChunk next;
    next.id = record.id;
    next.attempt = record.attempt;
    next.created_ms = record.created_ms;
    // The first chunk is read before the head is sent, so that a store error can still become a 503.
    auto chunk = co_await timed(request, "get_chunk", store.execute(next));
    if (!chunk || !*chunk) co_return co_await request.reject(proxy::rejection(core::ProblemKind::store_unavailable));
    request.client.start_response(std::move(head), record.response->body_bytes, std::move(trailers));
    while (++next.index < record.response->chunks) {
        co_await request.client.write(**chunk);
        if (request.client.disconnected()) co_return;
        chunk = co_await timed(request, "get_chunk", store.execute(next));
        if (!chunk || !*chunk) co_return request.client.stream().reset();
    }
    co_await request.client.finish(**chunk);
}

Task<void> send_stored(proxy::RequestContext& request, store::Store& store, const core::Record& record,
                       http::Fields fields) {
    http::ResponseHead head{http::HttpVersion::http11, record.response->status,
                            std::string(core::recorded_reason(record)), std::move(fields)};
    request.edit_response(head);
    auto trailers = record.response->trailers;
    if (request.info.replayed) {
        for (const auto& name : request.route.policy->replay.exclude_headers) trailers.remove(name);
    }
    if (record.response->chunks > 0) return send_chunks(request, store, record, std::move(head), std::move(trailers));
    return request.client.send(std::move(head), record.response->body, std::move(trailers));
}

http::Fields replay_fields(const proxy::RequestContext& request, const http::Fields& fields) {
    return core::for_replay(fields, request.route.policy->replay, proxy::http_date_now());
}

Task<void> send_refreshed(proxy::RequestContext& request, store::Store& store, const core::Record& record) {
    auto current = co_await fetch_current_state(request, record);
    request.response_fields.add("Idempotency-Refreshed", current ? "true" : "false");
    if (!current)
        co_return co_await send_stored(request, store, record, replay_fields(request, record.response->fields));
    request.info.outcome = telemetry::Outcome::refreshed;
    current->head.fields = replay_fields(request, current->head.fields);
    request.edit_response(current->head);
    co_await request.client.send(std::move(current->head), current->body);
}

struct ReplySender {
    proxy::RequestContext& request;
    store::Store& store;

    Task<void> operator()(proxy::Rejection& reply) const { return request.reject(std::move(reply)); }

    Task<void> operator()(FirstResponse& reply) const {
        request.info.outcome = reply.outcome;
        request.edit_response(reply.head);
        return request.client.send(std::move(reply.head), reply.stored->body, std::move(reply.trailers));
    }

    Task<void> operator()(const StreamEnd& reply) const {
        if (!reply.last_part) request.client.stream().reset();
        return request.client.finish(reply.last_part ? *reply.last_part : std::string_view());
    }

    Task<void> operator()(const Replayed& reply) const {
        const auto& record = *reply.record;
        request.info.outcome = telemetry::Outcome::replayed;
        request.info.replayed = true;
        request.info.attempt = record.attempt;
        request.info.tracing.original = record.response->span;
        if (request.route.policy->replay.mode == core::ReplayRule::Content::refresh)
            return send_refreshed(request, store, record);
        return send_stored(request, store, record, replay_fields(request, record.response->fields));
    }

    Task<void> operator()(const Committed& reply) const {
        request.info.outcome = telemetry::Outcome::forwarded;
        return send_stored(request, store, *reply.record, reply.record->response->fields);
    }

    Task<void> operator()(Acknowledged) const {
        const auto& accepted = request.route.policy->accepted;
        request.info.outcome = telemetry::Outcome::accepted;
        auto head = http::response_head(accepted.status);
        if (!accepted.body.empty()) head.fields.add("Content-Type", accepted.content_type);
        return request.client.send(std::move(head), accepted.body);
    }
};

}  // namespace

Task<void> send_reply(proxy::RequestContext& request, store::Store& store, Reply& reply) {
    return std::visit(ReplySender{request, store}, reply);
}

}  // namespace oncegate::idempotency
