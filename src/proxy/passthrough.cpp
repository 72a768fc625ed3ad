#include "proxy/passthrough.hpp"

#include "http/routing/rewrite.hpp"
#include "proxy/date.hpp"
#include "proxy/tunnel.hpp"

namespace oncegate::proxy {

namespace {

/// Returns true for a safe method (RFC 9110, section 9.2.1).
bool is_safe(std::string_view method) {
    return method == "GET" || method == "HEAD" || method == "OPTIONS" || method == "TRACE";
}

/// Relays the upstream's response to the client. Returns an error if the upstream fails before anything was sent to the
/// client. A later failure resets the client's stream instead.
Task<Result<void, core::Failure>> relay_response(RequestContext& request, UpstreamRequest& upstream,
                                                 const http::ResponseHead& received) {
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
        part = co_await upstream.read();
    }
    if (!part) {
        request.info.outcome = outcome_of(problem_kind(part.error()));
        client.stream().reset();
    } else if (part->last) {
        const auto& trailers = upstream.stream().trailers();
        if (!trailers.empty()) client.stream().set_trailers(http::forwarded_trailers(trailers, received.fields));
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
};

Task<Result<void, core::Failure>> forward_once(RequestContext& request, UpstreamRequest& upstream,
                                               const RequestBody& body, ForwardOptions options) {
    upstream.prepare(request.upstream_head(options.upgrade), body.length);
    auto result = co_await upstream.connect();
    if (!result) co_return result;
    const auto response = co_await upstream.send(body, options.on_disconnect);
    if (response) {
        result = co_await relay_response(request, upstream, *response);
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
    if (buffered == nullptr) options.on_disconnect = UpstreamRequest::OnDisconnect::cancel;
    if (buffered != nullptr) {
        body = *buffered;
    } else if (body.length != 0U) {
        // A slow client must not hold an upstream connection, so a small body is read completely first.
        const std::size_t min_bytes = body.length <= UpstreamRequest::max_inline_bytes ? body.length.value_or(1) : 1;
        auto first = co_await request.client.read(min_bytes);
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
        const auto result = co_await upstream.run(forward_once(request, upstream, body, options));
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
