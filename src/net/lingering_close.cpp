#include "net/lingering_close.hpp"

#include <algorithm>

namespace oncegate::net {

Task<void> lingering_close(BufferedStream& connection, const LingerTimeouts& timeouts) {
    using clock = std::chrono::steady_clock;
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

}  // namespace oncegate::net
