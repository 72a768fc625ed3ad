#pragma once
// Active health checks of one upstream: asks every server for a path now and then, and tells Health what came
// of it. Runs once a process, whatever the number of pools.

#include <memory>
#include <string>
#include <vector>

#include "async/task.hpp"
#include "base/endpoint.hpp"
#include "net/resolver.hpp"
#include "net/tls/client_context.hpp"
#include "upstream/health.hpp"

namespace oncegate::upstream {

struct HealthCheckOptions {
    std::vector<base::Endpoint> servers;
    std::shared_ptr<Health> health;             ///< of these servers in this order
    std::shared_ptr<const net::TlsClient> tls;  ///< for https servers; may be null when there are none
    std::string tls_server_name;                ///< empty: the server's host
    std::string path;                           ///< "/healthz", perhaps with a query
    std::chrono::milliseconds interval{5'000};  ///< from the beginning of one check to that of the next
    std::chrono::milliseconds limit{5'000};     ///< of a whole check; never more than the interval
    unsigned unhealthy_after = 3;               ///< failures in a row
    unsigned healthy_after = 2;                 ///< successes in a row
    net::Resolver::LookUp look_up;              ///< of names; empty: the system's
};

/// Checks until it is cancelled (terminal); every check under way has ended when it does. A server is well when it
/// answers `GET path` with a 2xx or 3xx and a body whose framing holds. Servers are checked independently of each
/// other.
Task<void> check_health(HealthCheckOptions options);

}  // namespace oncegate::upstream
