#pragma once
// The idle connections of one pool, grouped by peer. A connection is checked before reuse, and a single timer closes
// expired connections.

#include <chrono>
#include <cstddef>
#include <map>
#include <memory>
#include <vector>

#include "async/task.hpp"
#include "base/clock.hpp"
#include "net/buffered_stream.hpp"

namespace oncegate::upstream {

class Peer;

/// A server can close an idle connection at any time, and Go's net/http does so even after it has read the first byte
/// of a request. A keyed request therefore uses only a connection that is well within the usual idle timeouts.
inline constexpr std::chrono::milliseconds max_recent_idle{500};

/// The idle connections that a request may use.
enum class Reuse : std::uint8_t {
    any,
    recent,        ///< Those that have been idle for at most `max_recent_idle`.
    recent_local,  ///< The recent ones for which is_local() is true.
    none,
    single_use,  ///< None, even with HTTP/2. A new HTTP/2 connection closes after the request.
};

/// Returns true if this process can inspect the server's end of `connection`.
inline bool is_local(net::BufferedStream& connection) {
    return connection.stream().transport().peer_socket() != nullptr;
}

/// Holds open connections for reuse until they expire. Use it only on the executor's thread.
class IdleConnections {
 public:
    using clock = base::SteadyClock;

    explicit IdleConnections(const Executor& executor);
    ~IdleConnections();
    IdleConnections(const IdleConnections&) = delete;
    IdleConnections& operator=(const IdleConnections&) = delete;

    /// Stores `connection` until `expires_at`. Reuse is last in, first out, which lets surplus connections expire.
    void put(const Peer& peer, std::unique_ptr<net::BufferedStream> connection, clock::time_point now,
             clock::time_point expires_at);

    /// Removes and returns the newest usable connection, or null. Closes any unusable connections that it skips.
    std::unique_ptr<net::BufferedStream> take(const Peer& peer, clock::time_point now, Reuse reuse);

    std::size_t size() const { return size_; }

    void close_oldest();
    void close_all();
    /// Closes the connections to `peer`. Call this before the peer is destroyed.
    void close_peer(const Peer& peer);

 private:
    struct Entry {
        std::unique_ptr<net::BufferedStream> connection;
        clock::time_point released_at;
        clock::time_point expires_at;
    };
    using Entries = std::vector<Entry>;

    template <class Predicate>
    void close_entries(Entries& entries, Predicate should_close) {
        size_ -= std::erase_if(entries, [&](const Entry& entry) {
            if (!should_close(entry)) return false;
            entry.connection->stream().close();
            return true;
        });
    }
    void arm(clock::time_point time);
    void sweep();

    std::map<const Peer*, Entries> peers_;
    std::size_t size_ = 0;
    Timer timer_;
    clock::time_point next_sweep_ = clock::time_point::max();  ///< The maximum value if the timer is not armed.
    std::shared_ptr<IdleConnections*> self_;                   ///< Lets the timer handler detect destruction.
};

}  // namespace oncegate::upstream
