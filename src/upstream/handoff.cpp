#include "upstream/handoff.hpp"

#include <algorithm>

#include "base/clock.hpp"

namespace oncegate::upstream {

namespace {

/// Returns the time until the next check of the server's socket, for which the kernel offers no event. A synchronous
/// server is idle between its read and that check, so the oldest requests are checked most often.
///
/// `pause` is the part of `elapsed` since the server was last seen to read. The interval grows with it, because the
/// server may be short of CPU time, and frequent checks by the instances on its host would then keep it overloaded.
std::chrono::nanoseconds poll_interval(std::chrono::nanoseconds elapsed, std::chrono::nanoseconds pause,
                                       std::int64_t requests_ahead) {
    using namespace std::chrono_literals;
    const auto longest = 200us * (1 + std::max<std::int64_t>(requests_ahead, 0)) + std::max(elapsed / 500, pause / 8);
    return std::clamp<std::chrono::nanoseconds>(elapsed / 2, 30us, longest);
}

Task<HandoffResult> wait_until_read(PooledConnection& connection, HandoffTimeouts timeouts) {
    auto& socket = connection.connection().stream().transport();
    const auto& peer = *socket.peer_socket();
    const auto start = base::SteadyClock::now();
    auto deadline = start + timeouts.read;
    auto& waits = connection.handoff_waits();
    const auto position = waits.started++;
    auto result = HandoffResult::ready;
    Timer timer(socket.executor());
    if (position > waits.finished) {
        // The server has not read an earlier request yet, so a check would only cost CPU time.
        timer.expires_at(start + std::chrono::microseconds(100));
        co_await timer.async_wait(use_task);
    }
    while (result == HandoffResult::ready && peer.has_unread(socket.bytes_written())) {
        const auto now = base::SteadyClock::now();
        if (now < deadline) {
            const auto pause = now - std::max(start, connection.peer().last_read());
            timer.expires_at(std::min(deadline, now + poll_interval(now - start, pause, position - waits.finished)));
            co_await timer.async_wait(use_task);
        } else if (!peer.is_queued()) {
            // A process that is shutting down may keep idle connections open until its last request has finished.
            result = connection.reused() ? HandoffResult::stale : HandoffResult::unconfirmed;
        } else if (now - start < timeouts.accept) {
            deadline = now + timeouts.read;  // Sending the rest would not make the server accept any sooner.
        } else {
            result = HandoffResult::not_accepted;
        }
    }
    ++waits.finished;
    if (result == HandoffResult::ready) connection.peer().record_read(base::SteadyClock::now());
    co_return result;
}

}  // namespace

Reuse reuse_for(http::Handoff mode) {
    if (mode == http::Handoff::fresh) return Reuse::none;
    const bool reuses_remote = mode == http::Handoff::reuse || mode == http::Handoff::confirm_or_reuse;
    return reuses_remote ? Reuse::recent : Reuse::recent_local;
}

Task<HandoffResult> hand_off(PooledConnection& connection, http::Handoff mode, HandoffTimeouts timeouts) {
    if (mode == http::Handoff::fresh || !is_local(connection.connection())) {
        if (mode != http::Handoff::confirm_or_reuse) connection.close_after_response();
        co_return mode == http::Handoff::confirm ? HandoffResult::unconfirmed : HandoffResult::ready;
    }
    co_await connection.http1_request().write_first_byte(timeouts.read);
    const auto result = co_await wait_until_read(connection, timeouts);
    // The server may only peek at its input. On a pooled connection, the next request would then wait twice.
    if (result == HandoffResult::unconfirmed) connection.close_after_response();
    co_return result;
}

}  // namespace oncegate::upstream
