#include "net/lingering_close.hpp"

#include <algorithm>

namespace oncegate::net {

Task<void> lingering_close(BufferedStream& connection, const Lingering& limits) {
    using clock = std::chrono::steady_clock;
    constexpr std::size_t one_read = 16U << 10;
    connection.stream().shutdown_send();
    const auto start = clock::now();
    for (auto left = limits.whole; left.count() > 0;
         left = std::chrono::duration_cast<milliseconds>(start + limits.whole - clock::now())) {
        connection.consume(connection.buffered().size());
        connection.stream().deadline(std::min(left, limits.quiet));
        const IoResult read = co_await connection.fill(one_read);
        if (read.error) break;
    }
    connection.stream().close();
}

}  // namespace oncegate::net
