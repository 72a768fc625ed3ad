#include "idempotency/reply.hpp"

#include <fmt/format.h>

#include "base/result.hpp"
#include "core/response/replay_headers.hpp"
#include "http/field_values.hpp"
#include "http/routing/location.hpp"
#include "http/routing/rewrite.hpp"
#include "http/target.hpp"
#include "idempotency/store_call.hpp"
#include "proxy/filters/forward_auth.hpp"
#include "proxy/subrequest.hpp"

namespace oncegate::idempotency {

namespace {

Task<void> send_chunks(proxy::RequestContext& request, store::Store& store, const core::Record& record,
                       http::ResponseHead head, http::Fields trailers) {
    store::GetChunk next{
        .id = record.id, .attempt = record.attempt, .created_ms = record.created_ms, .client = request.client_id()};
    // The first chunk is read before the head is sent, so that a store error can still become a 503.
    auto chunk = co_await call_store(request, store, next);
    if (!chunk || !*chunk) co_return co_await request.reject(proxy::rejection(core::ProblemKind::store_unavailable));
    request.client.start_response(std::move(head), record.response->body_bytes, std::move(trailers));
    while (++next.index < record.response->chunks) {
        co_await request.client.write(**chunk);
        if (request.client.disconnected()) co_return;
        chunk = co_await call_store(request, store, next);
        if (!chunk || !*chunk) {
            request.info.rejection = "The rest of the recorded response could not be read from the store.";
            co_return request.client.stream().reset();
        }
    }
    co_await request.client.finish(**chunk);
}

http::Fields replay_fields(const proxy::RequestContext& request, const http::Fields& fields) {
    return core::for_replay(fields, request.route.policy->replay, proxy::http_date_now());
}

/// Returns true if the recorded response is an operator's resolution or an error of the proxy, which has a reference.
bool has_own_response(const core::Record& record) {
    return record.cause.kind == core::Cause::Kind::resolved ||
           (record.response->status >= 400 && record.response->fields.contains("Idempotency-Reference"));
}

Task<void> send_stored(proxy::RequestContext& request, store::Store& store, const core::Record& record) {
    http::ResponseHead head{http::HttpVersion::http11, record.response->status, record.response->reason,
                            replay_fields(request, record.response->fields)};
    const bool is_withheld = http::take_private_mark(head.fields);
    if (!is_withheld && has_own_response(record)) request.client.mark_own_response();
    request.edit_response(head);
    auto trailers = record.response->trailers;
    for (const auto& name : request.route.policy->replay.exclude_headers) trailers.remove(name);
    if (record.response->chunks > 0) return send_chunks(request, store, record, std::move(head), std::move(trailers));
    return request.client.send(std::move(head), record.response->body, std::move(trailers));
}

std::optional<std::string> created_resource(const proxy::RequestContext& request, const core::StoredResponse& stored) {
    const auto location = stored.fields.find("Location");
    if (!location || stored.status / 100 != 2 || stored.status == 204 || stored.status == 205) return std::nullopt;
    std::vector<std::string> authorities{std::string(http::effective_host(request.head()))};
    authorities.emplace_back(request.client.host());
    for (const auto& server : request.upstream().servers) authorities.push_back(server.authority);
    return http::local_target(*location, http::split_target(request.head().target).path, authorities);
}

/// Fetches the current state of the resource that the original request created, by sending a GET to the recorded
/// response's Location with the client's credentials. The returned response has the new body, but the recorded status
/// and Location. Returns nullopt if the recorded response is not a 2xx with a Location on the same upstream, or if the
/// GET does not return 200.
Task<std::optional<codec::BufferedResponse>> fetch_current_state(const proxy::RequestContext& request,
                                                                 const core::Record& record) {
    const auto target = created_resource(request, *record.response);
    auto get = target ? proxy::route_subrequest(request, *target) : std::nullopt;
    if (!get) co_return std::nullopt;
    const auto authorized = co_await proxy::authorize(*get, *target);
    if (!authorized) co_return std::nullopt;

    auto response = co_await proxy::subrequest(request, proxy::make_subrequest(*get, *target));
    if (!response || response->head.status != 200) {
        const auto cause = response ? fmt::format("status {}", response->head.status) : response.error().message;
        request.process.log.warn_throttled(
            "upstream " + request.upstream().name,
            "cannot fetch the current resource for replay.mode: refresh, so the recorded response is replayed: " +
                cause);
        co_return std::nullopt;
    }
    auto& head = response->head;
    head = http::for_client(head, proxy::http_date_now());
    request.mark_if_private(head.fields);
    // If the GET matched a different route, apply that route's `response_headers` settings. The caller applies those of
    // the original request's route.
    if (&get->route != &request.route) get->edit_response(head);
    head.status = record.response->status;
    head.reason = record.response->reason;
    head.fields.set("Location", *record.response->fields.find("Location"));
    co_return std::move(*response);
}

Task<void> send_refreshed(proxy::RequestContext& request, store::Store& store, const core::Record& record) {
    auto current = co_await fetch_current_state(request, record);
    request.response_fields.add("Idempotency-Refreshed", current ? "true" : "false");
    if (!current) co_return co_await send_stored(request, store, record);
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

    Task<void> operator()(Replayed& reply) const {
        const auto& record = *reply.record;
        // A body in chunks is read one chunk at a time, while the previous one is still in memory.
        const auto bytes = record.response->chunks > 0 ? 2 * chunk_bytes : record.response->body.size();
        if (!request.client.reserve_response(bytes)) {
            const auto discarded = std::move(reply.record);  // The client may not read the error either.
            return request.reject(request.refuse(async::Resource::memory));
        }
        request.info.outcome = telemetry::Outcome::replayed;
        request.info.replayed = true;
        request.info.attempt = record.attempt;
        request.info.tracing.original = record.response->span;
        if (request.route.policy->replay.mode == core::ReplayRule::Content::refresh)
            return send_refreshed(request, store, record);
        return send_stored(request, store, record);
    }

    Task<void> operator()(Acknowledged) const {
        const auto& accepted = request.route.policy->accepted;
        request.info.outcome = telemetry::Outcome::accepted;
        request.client.mark_own_response();
        auto head = http::response_head(accepted.status);
        if (!accepted.body.empty()) head.fields.add("Content-Type", accepted.content_type);
        return request.client.send(std::move(head), accepted.body);
    }

    Task<void> operator()(Bypass) const { base::fatal_error("a bypassed request has no reply"); }
};

}  // namespace

Reply reply_for(proxy::RequestContext& request, UpstreamResult& result, const Finished& finished) {
    if (finished.winner) return Replayed{*finished.winner};
    if (result.failure && finished.disposition != core::Disposition::complete_failure) return result.error();
    if (finished.write != Finished::Write::applied) request.response_fields.add("Idempotency-Recorded", "false");
    auto& response = *result.response;
    FirstResponse reply{std::move(response.head()), std::move(response.trailers()), response.stored()};
    if (finished.is_blocking_response) reply.outcome = telemetry::Outcome::outcome_unknown;
    if (result.failure) {
        request.client.mark_own_response();
        const auto error = result.error();
        reply.outcome = proxy::outcome_of(error.problem.kind);
        request.info.rejection = core::client_message(error.problem);
    }
    return reply;
}

Reply reply_to_store_error(proxy::RequestContext& request, const store::StoreError& error) {
    if (request.route.policy->store_down != core::StoreDown::pass || !store::is_outage(error))
        return proxy::rejection(core::ProblemKind::store_unavailable);
    ++request.metrics().unrecorded;
    request.client.protect_from_shedding(true);  // A retry would execute again.
    request.response_fields.add("Idempotency-Recorded", "false");
    return Bypass();
}

Task<void> respond(proxy::RequestContext& request, store::Store& store, Reply& reply) {
    return std::visit(ReplySender{request, store}, reply);
}

}  // namespace oncegate::idempotency
