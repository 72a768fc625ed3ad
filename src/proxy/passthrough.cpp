#include "proxy/passthrough.hpp"

#include "http/grpc.hpp"
#include "http/routing/rewrite.hpp"
#include "proxy/date.hpp"
#include "proxy/grpc_call.hpp"
#include "proxy/tunnel.hpp"

namespace oncegate::proxy {

namespace {

/// Returns true for a safe method (RFC 9110, section 9.2.1).
bool is_safe(std::string_view method) {
    return method == "GET" || method == "HEAD" || method == "OPTIONS" || method == "TRACE";
}

Task<Result<codec::BodyPart, core::Failure>> read_response(RequestContext& request, UpstreamRequest& upstream,
                                                           bool is_call) {
    if (is_call) return read_call_response(request, upstream);
    // A long-lived stream must not hold an upstream connection for a client that has disconnected.
    return request.route.body_idle ? upstream.read_or_cancel() : upstream.read();
}

/// Relays the upstream's response to the client. Returns an error if the upstream fails before anything was sent to the
/// client. A later failure resets the client's stream instead, or ends a gRPC call with an error status.
Task<Result<void, core::Failure>> relay_response(RequestContext& request, UpstreamRequest& upstream,
                                                 const http::ResponseHead& received, bool is_call) {
    auto& client = request.client;
    auto part = upstream.read_available();
    if (!part) co_return part.error();

    const bool upgrades = received.status == 101;
    auto head = http::for_client(received, upgrades ? std::string_view() : http_date_now(),
                                 request.route.upgrade ? http::Upgrade::keep : http::Upgrade::drop);
    request.edit_response(head);
    client.start_response(std::move(head), upstream.stream().declared_length());
    while (part && !part->last) {
        co_await client.write(part->data);
        if (client.disconnected()) break;
        part = co_await read_response(request, upstream, is_call);
    }
    if (!part) {
        request.info.outcome = outcome_of(problem_kind(part.error()));
        if (!is_call || !http::is_grpc(received.fields) || upstream.stream().declared_length()) client.stream().reset();
        if (is_call) co_await fail_call(request, upstream, part.error());
    } else if (part->last) {
        const auto& trailers = upstream.stream().trailers();
        if (!trailers.empty()) client.set_trailers(http::forwarded_trailers(trailers, received.fields));
        co_await client.finish(part->data);
    }
    if (upgrades && !client.disconnected())
        co_await tunnel(client, upstream.stream().upgraded(), request.upstream().timeouts.idle);
    co_return Result<void, core::Failure>();
}

struct ForwardOptions {
    http::Upgrade upgrade = http::Upgrade::drop;
    UpstreamRequest::OnDisconnect on_disconnect = UpstreamRequest::OnDisconnect::proceed;
    unsigned retries = 0;
    bool is_call = false;  ///< See is_streamed_call().
};

Task<Result<void, core::Failure>> forward_once(RequestContext& request, UpstreamRequest& upstream,
                                               const RequestBody& body, ForwardOptions options) {
    upstream.prepare(request.upstream_head(options.upgrade), body);
    Result<void, core::Failure> result;
    Result<http::ResponseHead, core::Failure> response;
    do {
        result = co_await upstream.connect();
        if (!result) co_return result;
        if (options.is_call && request.client.disconnected()) co_return core::Failure();
        response = co_await upstream.send(body, options.on_disconnect);
    } while (upstream.was_refused());
    if (response) {
        result = co_await relay_response(request, upstream, *response, options.is_call);
    } else {
        result = response.error();
    }
    co_await upstream.finish();
    co_return result;
}

}  // namespace

Task<void> passthrough(RequestContext& request, const RequestBody* buffered) {
    request.info.outcome = telemetry::Outcome::passthrough;
    RequestBody body{request.client.stream().declared_length(), {{}, true}};
    ForwardOptions options;
    options.is_call = buffered == nullptr && is_streamed_call(request);
    if (buffered == nullptr && !options.is_call) options.on_disconnect = UpstreamRequest::OnDisconnect::cancel;
    if (buffered != nullptr) {
        body = *buffered;
    } else if (body.length != 0U) {
        // A slow client must not hold an upstream connection, so a small body is read completely first.
        const std::size_t min_bytes = body.length <= UpstreamRequest::max_inline_bytes ? body.length.value_or(1) : 1;
        // In a gRPC call, the server may send the first message.
        auto first = co_await request.client.read(options.is_call ? 0 : min_bytes);
        if (!first) co_return co_await request.reject(std::move(first).error());
        body.first = *first;
        body.trailers = request.upstream_trailers();
    } else if (request.route.upgrade && http::wants_upgrade(request.head())) {
        options.upgrade = http::Upgrade::keep;
    } else if (is_safe(request.head().method)) {
        options.retries = request.route.retries;
    }

    for (unsigned attempt = 0;; ++attempt) {
        UpstreamRequest upstream(request);
        auto work = upstream.run(forward_once(request, upstream, body, options));
        auto attempted = options.is_call ? watch_call(request, upstream, std::move(work)) : std::move(work);
        const auto result = co_await std::move(attempted);
        if (result || request.client.disconnected()) co_return;
        // Do not retry a failure to connect, because the connection pool has already tried every server.
        const bool retryable =
            result.error().cause != core::Failure::Cause::unreachable && !upstream.response_started();
        if (retryable && attempt < options.retries) continue;
        auto error = upstream.client_error().value_or(rejection(problem_kind(result.error())));
        co_return co_await request.reject(std::move(error));
    }
}

}  // namespace oncegate::proxy
