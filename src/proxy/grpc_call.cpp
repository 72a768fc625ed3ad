#include "proxy/grpc_call.hpp"

#include <boost/asio/experimental/awaitable_operators.hpp>

#include "async/one_shot.hpp"
#include "core/policy/grpc.hpp"
#include "http/grpc.hpp"

namespace oncegate::proxy {

namespace {

/// Returns the number of bytes that a call must transfer per `timeouts.body_idle`. Any client can use the gRPC content
/// type, so the minimum body rate applies unless the upstream has started a response or the route permits long streams.
std::uint64_t min_call_bytes(const RequestContext& request) {
    if (request.client.status() != 0 || request.route.body_idle) return 1;
    const auto milliseconds = static_cast<std::uint64_t>(request.body_idle().count());
    return std::max<std::uint64_t>(1, request.server().limits.min_body_rate * milliseconds / 1000);
}

/// Returns when `done` is set or the call has been idle for between one and two times `timeouts.body_idle`.
Task<void> wait_call_idle(const RequestContext& request, const UpstreamRequest& upstream, async::OneShot<bool>& done) {
    const auto& client = request.client;
    for (;;) {
        const auto bytes = client.bytes_received() + client.stream().bytes_sent();
        co_await done.get_within(request.body_idle());
        const bool silent = client.bytes_received() + client.stream().bytes_sent() - bytes < min_call_bytes(request);
        if (done.is_set() || (silent && upstream.reads_client())) co_return;
    }
}

Task<void> cancel_abandoned_call(RequestContext& request, UpstreamRequest& upstream, async::OneShot<bool>& done) {
    using namespace asio::experimental::awaitable_operators;
    co_await (request.client.stream().wait_disconnect() || wait_call_idle(request, upstream, done));
    if (done.is_set()) co_return;
    upstream.cancel(
        rejection(core::ProblemKind::bad_request,
                  "The call was idle or too slow. A long-lived stream needs timeouts.body_idle on its route.", 408));
}

Task<Result<void, core::Failure>> signal_when_done(Task<Result<void, core::Failure>> work, async::OneShot<bool>& done) {
    const auto result = co_await std::move(work);
    done.set(true);
    co_return result;
}

}  // namespace

bool is_streamed_call(const RequestContext& request) {
    return request.head().version == http::HttpVersion::http2 && request.upstream().protocol != base::Protocol::http1 &&
           http::is_grpc(request.head().fields);
}

Task<Result<void, core::Failure>> watch_call(RequestContext& request, UpstreamRequest& upstream,
                                             Task<Result<void, core::Failure>> work) {
    using namespace asio::experimental::awaitable_operators;
    request.client.disable_read_timeout();
    const auto executor = co_await asio::this_coro::executor;
    async::OneShot<bool> done(executor);
    co_return co_await (signal_when_done(std::move(work), done) && cancel_abandoned_call(request, upstream, done));
}

Task<Result<codec::BodyPart, core::Failure>> read_call_response(const RequestContext& request,
                                                                UpstreamRequest& upstream) {
    while (upstream.reads_client()) {
        // A wait below the idle timeout ends with an empty part instead of an error.
        const auto part = co_await upstream.read_within(request.body_idle() / 2);
        if (!part || !part->data.empty() || part->last) co_return part;
    }
    co_return co_await upstream.read();
}

Task<void> fail_call(RequestContext& request, const UpstreamRequest& upstream, const core::Failure& failure) {
    const auto error = upstream.client_error().value_or(rejection(problem_kind(failure)));
    // Cancelling is a normal way to end a streaming call.
    const bool cancelled = upstream.client_error() && request.client.disconnected();
    request.info.outcome = cancelled ? telemetry::Outcome::passthrough : outcome_of(error.problem.kind);
    request.client.set_trailers(core::grpc_trailers(error.problem));
    return request.client.finish("");
}

}  // namespace oncegate::proxy
