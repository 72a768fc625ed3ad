#include "net/lingering_close.hpp"

#include <algorithm>

#include "base/clock.hpp"

namespace oncegate::net {

Task<void> lingering_close(BufferedStream& connection, const LingerTimeouts& timeouts) {
    using clock = base::SteadyClock;
    constexpr std::size_t read_bytes = 16U << 10;
    connection.stream().shutdown_send();
    const auto start = clock::now();
    for (auto remaining = timeouts.total; remaining.count() > 0;
         remaining = std::chrono::duration_cast<milliseconds>(start + timeouts.total - clock::now())) {
        connection.consume(connection.buffered().size());
        connection.stream().deadline(std::min(remaining, timeouts.idle));
        const IoResult read = co_await connection.fill(read_bytes);
        if (read.error) break;
    }
    connection.stream().close();
}

Task<void> wait_until_delivered(BufferedStream& connection, milliseconds idle) {
    using clock = base::SteadyClock;
    constexpr std::size_t read_bytes = 16U << 10;
    constexpr milliseconds poll_interval{50};  // The kernel has no event for an empty send queue.
    auto& transport = connection.stream().transport();
    auto deadline = clock::now() + idle;
    for (int unsent = transport.unsent_bytes(); unsent > 0 && clock::now() < deadline;) {
        connection.consume(connection.buffered().size());
        connection.stream().deadline(poll_interval);
        const IoResult read = co_await connection.fill(read_bytes);
        if (read.error && read.error != asio::error::timed_out) break;
        const int before = std::exchange(unsent, transport.unsent_bytes());
        if (unsent < before) deadline = clock::now() + idle;
    }
}

}  // namespace oncegate::net
