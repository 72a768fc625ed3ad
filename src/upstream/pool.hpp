#pragma once
// Connections of one io_context to one upstream: its servers balanced, idle connections kept and checked before reuse.
// A failed connect may try the next server (nothing was sent); a started request never moves.

#include <atomic>
#include <chrono>
#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "async/semaphore.hpp"
#include "base/endpoint.hpp"
#include "base/result.hpp"
#include "codec/http1/client_connection.hpp"
#include "net/buffered_stream.hpp"
#include "net/resolver.hpp"
#include "net/tls/client_context.hpp"
#include "upstream/health.hpp"

namespace oncegate::upstream {

struct PoolOptions {
    std::vector<base::Endpoint> servers;
    base::Balance balance = base::Balance::round_robin;
    std::shared_ptr<Health> health;  ///< of these servers in this order, shared with other pools; may be null
    std::shared_ptr<const net::TlsClient> tls;  ///< for https servers; may be null when there are none
    std::string tls_server_name;                ///< empty: the server's host
    std::chrono::milliseconds connect{2'000};
    std::chrono::milliseconds idle{60'000};  ///< an unused pooled connection is closed after it
    std::size_t max_connections = 256;       ///< of this pool: the caller divides the configured number by the threads
    std::atomic<int>* open = nullptr;        ///< counts the connections that are open, idle ones included; may be null
    net::Resolver::LookUp look_up;           ///< of names; empty: the system's
    std::chrono::milliseconds look_up_every{10'000};  ///< a name in use is looked up again in the background after it
};

/// Why there is no connection. Nothing was sent in any case.
struct AcquireError {
    enum class Kind : std::uint8_t { unresolved, refused, timed_out, tls_failed, exhausted };
    Kind kind = Kind::exhausted;
    error_code cause;  ///< what the system, the look-up or OpenSSL said; none when exhausted
    std::string text;  ///< for the operator's log: which server (of several the last tried), and why
};

class Pool;

/// A connection in use. The destructor closes it unless it was returned to the pool.
class PooledConnection {
 public:
    /// Returns the stream for the one request that this acquisition may send.
    codec::ClientStream& request() {
        if (!request_) request_ = codec::http1::open_request(*connection_);
        return *request_;
    }
    net::BufferedStream& connection() { return *connection_; }
    const base::Endpoint& server() const { return *server_; }
    bool reused() const { return reused_; }

    /// Reports to passive health checking that a response head arrived, whatever its status.
    void report_success();
    /// Reports that the connection failed or timed out before a response head.
    void report_failure();
    /// Stops counting this request for `least_requests`. Releasing or closing the connection does the same.
    void end_active_request() { active_ = {}; }

    /// Releases the connection if request() left it reusable.
    void finish() &&;
    /// Returns an idle connection to the pool. It expires one second before `server_idle`, the server's announced
    /// timeout, or after the pool's own idle timeout.
    void release(std::optional<std::chrono::seconds> server_idle = std::nullopt) &&;

 private:
    friend class Pool;
    struct Close {
        void operator()(net::BufferedStream* connection) const;
    };
    PooledConnection() = default;

    Pool* pool_ = nullptr;
    async::Semaphore::Permit permit_;
    async::CounterGuard active_;
    std::unique_ptr<net::BufferedStream, Close> connection_;
    std::unique_ptr<codec::http1::ClientRequest> request_;
    const base::Endpoint* server_ = nullptr;
    std::size_t index_ = 0;
    std::uint64_t dns_version_ = 0;  ///< The version of the DNS result that supplied the address.
    bool reused_ = false;
};

/// Not thread-safe; must outlive what it handed out and the takes under way.
///
/// Servers that are down or ejected are passed over, and their idle connections close at the next take. When all of
/// them are, all are tried in turn: a proxy that refuses for fear helps nobody.
class Pool {
 public:
    Pool(Executor executor, PoolOptions options);
    ~Pool();
    Pool(const Pool&) = delete;
    Pool& operator=(const Pool&) = delete;

    /// An idle connection of the server whose turn it is, if there is one that is still quiet. Cheap: to be asked
    /// before acquire().
    std::optional<PooledConnection> try_acquire();

    /// An idle connection that is still quiet, else a new one; each server is tried once, for `connect` each. With
    /// every connection in use it waits its turn for `connect`, then `exhausted`.
    Task<Result<PooledConnection, AcquireError>> acquire();

    std::size_t idle() const;
    std::size_t in_use() const;
    std::size_t capacity() const;

    /// Closes idle connections; those in use close when they come back.
    void shut_down();

 private:
    friend class PooledConnection;
    struct State;
    /// Returns a handle for `server` that has an idle connection, or none if the caller must connect.
    PooledConnection check_out(std::size_t server, std::chrono::steady_clock::time_point now);
    std::unique_ptr<State> state_;
};

}  // namespace oncegate::upstream
