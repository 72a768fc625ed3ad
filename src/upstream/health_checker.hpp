#pragma once
// Keeps Health up to date. A checker periodically resolves the names of an upstream's servers and, if active health
// checks are enabled, sends a request to each peer. The process runs one checker per upstream, for all threads.

#include <memory>
#include <string>
#include <vector>

#include "async/services.hpp"
#include "base/endpoint.hpp"
#include "net/resolver.hpp"
#include "net/tls/client_context.hpp"
#include "upstream/health.hpp"

namespace oncegate::upstream {

struct HealthCheckOptions {
    std::vector<base::Endpoint> servers;
    std::shared_ptr<Health> health;             ///< Must use the same indexes as `servers`.
    std::shared_ptr<const net::TlsClient> tls;  ///< Required only for https servers.
    std::string tls_server_name;                ///< If empty, the server's host name is used.
    base::Protocol protocol = base::Protocol::http1;
    std::string path;                               ///< A path with an optional query. If empty, no requests are sent.
    std::chrono::milliseconds interval{5'000};      ///< The time between the starts of consecutive checks.
    std::chrono::milliseconds timeout{5'000};       ///< The timeout for a whole check, capped at `interval`.
    unsigned unhealthy_after = 3;                   ///< Consecutive failures that mark a server down.
    unsigned healthy_after = 2;                     ///< Consecutive successes that mark a server up.
    net::Resolver::Lookup lookup;                   ///< If empty, the system resolver is used.
    std::chrono::milliseconds dns_interval{5'000};  ///< The time between the lookups of a name.
};

/// Checks each name and peer independently until the task is cancelled, then waits for pending checks to stop. A check
/// succeeds if `GET path` returns a well-formed 2xx or 3xx response. `on_failure` receives the exceptions of the
/// checks.
Task<void> check_health(HealthCheckOptions options, async::Services::OnFailure on_failure);

}  // namespace oncegate::upstream
