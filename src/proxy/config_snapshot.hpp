#pragma once
// A loaded configuration and the objects built from it, such as the router and TLS contexts. A reload creates a
// new snapshot. Each request uses a single snapshot from start to finish.

#include <memory>
#include <string>
#include <vector>

#include "async/task.hpp"
#include "async/work_queue.hpp"
#include "base/crypto/key_ring.hpp"
#include "base/jwt/token_cache.hpp"
#include "base/result.hpp"
#include "config/config.hpp"
#include "core/key/fingerprint.hpp"
#include "net/tls/client_context.hpp"
#include "net/tls/server_context.hpp"
#include "proxy/closed_routes.hpp"
#include "proxy/filters/remote_keys.hpp"
#include "routing/router.hpp"
#include "telemetry/health_reporter.hpp"
#include "telemetry/logger.hpp"
#include "telemetry/metrics.hpp"
#include "upstream/health.hpp"
#include "upstream/health_checker.hpp"
#include "upstream/pool.hpp"

namespace oncegate::proxy {

/// How long a write to a temporary file may wait in WorkerConfig::file_queue().
inline constexpr std::chrono::seconds file_queue_timeout{10};

/// One immutable version of the configuration, shared by all threads. Routes, upstreams and listeners are indexed in
/// configuration order.
class ConfigSnapshot {
 public:
    struct Route {
        telemetry::Metrics::Route* counts = nullptr;  ///< Never null.
        base::TokenRules token_rules;                 ///< Empty without a `jwt` block.
        std::vector<RemoteKeys> remote_keys;          ///< The identity providers from which JWT keys are fetched.
        std::vector<std::string> signature_secrets;   ///< The HMAC keys. Empty only without a `signature` block.
        std::string caller_sources;                   ///< The routing::auth_sources() of `credentials.identity`.
        core::CallerDigest identity_setting{};        ///< The result of core::identity_setting().
    };
    struct Upstream {
        telemetry::Metrics::Upstream* counts = nullptr;  ///< Never null.
        std::shared_ptr<const net::TlsClient> tls;       ///< Null if no server uses HTTPS.
        base::Digest files{};                            ///< Hash of the contents of the TLS files.
        std::shared_ptr<upstream::Health> health;
        telemetry::HealthReporter* reporter = nullptr;  ///< Owned by `health`.
    };

    /// Builds a snapshot and loads its certificate and key files. Returns an error that names the file if one is
    /// unusable. If `previous` is not null, unchanged upstreams keep their health state and unchanged listeners keep
    /// their TLS sessions. `metrics` and `log` must outlive the snapshot. If `closed` is null, all routes are open.
    static Result<std::shared_ptr<const ConfigSnapshot>, Error> make(config::Config config, telemetry::Metrics& metrics,
                                                                     telemetry::Logger& log,
                                                                     const ConfigSnapshot* previous,
                                                                     std::shared_ptr<ClosedRoutes> closed = nullptr);

    ConfigSnapshot(const ConfigSnapshot&) = delete;
    ConfigSnapshot& operator=(const ConfigSnapshot&) = delete;

    const config::Config& config() const { return config_; }
    const routing::Router& router() const { return router_; }
    const Route& route(std::size_t index) const { return routes_[index]; }
    /// Returns the only mutable part of a snapshot. Never null.
    const std::shared_ptr<ClosedRoutes>& closed_routes() const { return closed_routes_; }
    const Upstream& upstream(std::size_t index) const { return upstreams_[index]; }
    /// Returns the keys that encrypt records. Never null.
    const std::shared_ptr<const base::KeyRing>& encryption_keys() const { return encryption_keys_; }
    /// Returns the options of the health checker for each upstream.
    std::vector<upstream::HealthCheckOptions> health_checks() const;
    /// Returns the listener's TLS context, or null if it does not use TLS.
    const std::shared_ptr<const net::TlsServer>& listener_tls(std::size_t listener) const {
        return listener_tls_[listener];
    }

 private:
    explicit ConfigSnapshot(config::Config config);

    Result<void, Error> read_files(const ConfigSnapshot* previous);
    Result<void, Error> read_listener_files(const config::Listener& listener, const ConfigSnapshot* previous);
    Result<void, Error> read_route_files(const config::Route& route, const ConfigSnapshot* previous);
    Result<void, Error> add_remote_keys(const config::Jwt& jwt, const ConfigSnapshot* previous);
    const RemoteKeys* find_remote_keys(const RemoteKeys::Source& source) const;
    Result<void, Error> read_upstream_files(const config::Upstream& upstream, const ConfigSnapshot* previous);
    void prepare(telemetry::Metrics& metrics, telemetry::Logger& log, const ConfigSnapshot* previous);

    config::Config config_;
    routing::Router router_;  ///< Refers to `config_`.
    std::shared_ptr<ClosedRoutes> closed_routes_;
    std::vector<Route> routes_;
    std::vector<Upstream> upstreams_;
    std::shared_ptr<const base::KeyRing> encryption_keys_ = std::make_shared<const base::KeyRing>();
    std::vector<std::shared_ptr<const net::TlsServer>> listener_tls_;
    std::vector<base::Digest> listener_files_;  ///< Hash of each listener's TLS files.
    std::optional<base::Digest> system_trust_;  ///< Hash of the system's trust store, if an upstream uses it.
};

/// The index of a worker and the total number of workers.
struct WorkerIndex {
    std::size_t index = 0;
    std::size_t workers = 1;
};

/// Returns one worker's share of a process-wide limit. The minimum share is 1, so the sum can exceed `total`.
std::size_t per_worker_limit(std::size_t total, std::size_t index, std::size_t workers);

/// Returns how many identity lookups a process may send to the upstream with index `upstream` at once: half of its
/// pool, and at least one. Returns zero if no route sends it any.
std::size_t lookup_limit(const config::Config& config, std::size_t upstream);

/// A configuration snapshot together with one worker's upstream connection pools and work queue. Use it only on that
/// worker's thread.
class WorkerConfig {
 public:
    /// Reuses the pools of unchanged upstreams from `previous`, which may be null. `open_connections` counts upstream
    /// connections and must outlive them. `log` must outlive the pools.
    WorkerConfig(std::shared_ptr<const ConfigSnapshot> loaded, const Executor& executor, WorkerIndex worker,
                 std::atomic<int>& open_connections, telemetry::Logger& log, const WorkerConfig* previous);

    const ConfigSnapshot& snapshot() const { return *snapshot_; }
    const config::Config& config() const { return snapshot_->config(); }
    upstream::Pool& pool(std::size_t upstream) const { return *pools_[upstream]; }
    /// Returns the separate pool for identity lookups, whose capacity is lookup_limit(). That limit must not be zero.
    upstream::Pool& lookup_pool(std::size_t upstream) const { return *lookup_pools_[upstream]; }
    /// Returns the queue that inspects a body of this size. A large body can take many seconds, so it has its own.
    async::WorkQueue& work_queue(std::uint64_t body_bytes) const {
        return body_bytes > 1U << 20 ? *large_body_queue_ : *work_queue_;
    }
    /// Returns the queue for temporary files. It is separate, so that uploads do not wait for long computations.
    async::WorkQueue& file_queue() const { return *file_queue_; }
    /// Returns the tokens that this worker has verified with this snapshot. A reload starts with an empty cache.
    base::TokenCache& token_cache() const { return *token_cache_; }

    /// Shuts down the pools that `next` does not reuse, or all pools if `next` is null. Idle connections close
    /// immediately, and active connections close when they are released.
    void retire(const WorkerConfig* next);

 private:
    std::shared_ptr<const ConfigSnapshot> snapshot_;
    std::vector<std::shared_ptr<upstream::Pool>> pools_;
    std::vector<std::shared_ptr<upstream::Pool>> lookup_pools_;  ///< Null for an upstream without lookups.
    /// Shared with the previous configuration.
    std::shared_ptr<async::WorkQueue> work_queue_, large_body_queue_, file_queue_;
    std::shared_ptr<base::TokenCache> token_cache_ = std::make_shared<base::TokenCache>();
};

}  // namespace oncegate::proxy
