#include "idempotency/streaming/stream_watcher.hpp"

#include <fmt/format.h>

#include "async/parallel.hpp"

namespace oncegate::idempotency {

namespace {

constexpr codec::Timeout max_preemption_delay{1'000};

}  // namespace

StreamWatcher::StreamWatcher(proxy::RequestContext& request, Attempt& attempt, proxy::UpstreamRequest& upstream,
                             codec::Timeout window)
    : request_(request),
      attempt_(attempt),
      upstream_(upstream),
      window_(window),
      task_(attempt.engine().executor, watch()) {}

Task<void> StreamWatcher::watch() {
    Timer timer(attempt_.engine().executor, Timer::time_point::max());
    std::exception_ptr error;
    try {
        co_await async::first_of(end_if_abandoned(), stream_ended_.wait(timer));
    } catch (...) {
        error = std::current_exception();
    }
    request_.client.on_shedding({});
    request_.client.protect_from_shedding(true);
    if (!error) co_return;
    // The exception is reported by stop(), which the owner calls only after the stream has ended.
    if (!stream_ended_.is_set()) upstream_.cancel({});
    std::rethrow_exception(error);
}

/// Waits for the client to disconnect, and then cancels the upstream request at a deadline, or when the pool or a
/// budget is full. The relay continues until then, because the client may have closed only its side of the connection.
Task<void> StreamWatcher::end_if_abandoned() {
    auto& client = request_.client;
    constexpr codec::Timeout no_grace{0};
    co_await client.stream().wait_disconnect(no_grace);
    if (stream_ended_.is_set()) co_return;
    attempt_.on_preemptible(*request_.route.policy);
    // An ordinary response may be about to end. A request that needs the connection waits for longer than this.
    Timer timer(attempt_.engine().executor, std::min(max_preemption_delay, request_.upstream().timeouts.connect / 2));
    co_await timer.async_wait(use_task);
    client.mark_abandoned();
    async::Semaphore::Preemption preemption(request_.worker_config.pool(request_.route.upstream).permits());
    client.protect_from_shedding(false);
    client.on_shedding([this] { end_stream("the proxy is overloaded"); });
    const auto preempted = co_await preemption.signal.get_within(window_);
    end_stream(preempted ? "the connection pool is full" : "it did not finish in time");
    // The registration must last until the connection is released, or the pool would also end the next stream.
    timer.expires_at(Timer::time_point::max());
    co_await stream_ended_.wait(timer);
}

void StreamWatcher::end_stream(std::string_view cause) {
    if (stream_ended_.is_set() || std::exchange(has_ended_stream_, true)) return;
    request_.warn("abandoned stream on route",
                  fmt::format("ended a response whose client had disconnected, because {}; key_hash {}", cause,
                              request_.info.key_hash));
    upstream_.cancel({});
}

Task<void> StreamWatcher::stop() {
    stream_ended_.set();
    return task_.join();
}

}  // namespace oncegate::idempotency
