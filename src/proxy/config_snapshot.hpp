#pragma once
// One loaded configuration with everything that is made of it. A reload makes the next generation; a request keeps the
// one it began with until it is over, so that no request ever sees two configurations.

#include <memory>
#include <string>
#include <vector>

#include "async/task.hpp"
#include "base/crypto/key_ring.hpp"
#include "base/jwt/verifier.hpp"
#include "base/result.hpp"
#include "config/config.hpp"
#include "core/key/fingerprint.hpp"
#include "http/routing/route_table.hpp"
#include "net/tls/client_context.hpp"
#include "net/tls/server_context.hpp"
#include "telemetry/health_reporter.hpp"
#include "telemetry/logger.hpp"
#include "telemetry/metrics.hpp"
#include "upstream/health.hpp"
#include "upstream/health_checker.hpp"
#include "upstream/pool.hpp"

namespace oncegate::proxy {

/// Shared by all threads and never changed. Positions are those of the configuration.
class ConfigSnapshot {
 public:
    struct Upstream {
        telemetry::Metrics::Upstream* counts = nullptr;  ///< never null
        std::shared_ptr<const net::TlsClient> tls;       ///< null: no server is https
        base::Digest files{};                            ///< of what its TLS files hold
        std::shared_ptr<upstream::Health> health;
        telemetry::HealthReporter* reporter = nullptr;  ///< what `health` tells, and owns
    };

    /// Reads what the configuration names (certificates, keys); the error says which file and why. Upstreams that are
    /// as in `previous` (which may be null) keep what is known of their health, and listeners whose files hold what
    /// they held keep their TLS sessions. Metrics and log must outlive it.
    static Result<std::shared_ptr<const ConfigSnapshot>, Error> make(config::Config config, telemetry::Metrics& metrics,
                                                                     telemetry::Logger& log,
                                                                     const ConfigSnapshot* previous);

    const config::Config& config() const { return config_; }
    const http::RouteTable& routes() const { return routes_; }
    telemetry::Metrics::Route& route_metrics(std::size_t route) const { return *route_metrics_[route]; }
    const Upstream& upstream(std::size_t index) const { return upstreams_[index]; }
    /// How tokens of a route are verified. The route has a `jwt`.
    const base::TokenRules& token_rules(std::size_t route) const { return token_rules_[route]; }
    /// What records are sealed with; never null.
    const std::shared_ptr<const base::KeyRing>& encryption_keys() const { return encryption_keys_; }
    /// One for each upstream that is to be checked.
    std::vector<upstream::HealthCheckOptions> health_checks() const;
    /// Null for a listener without TLS.
    const std::shared_ptr<const net::TlsServer>& listener_tls(std::size_t listener) const {
        return listener_tls_[listener];
    }

 private:
    explicit ConfigSnapshot(config::Config config);

    Result<void, Error> read_files(const ConfigSnapshot* previous);
    Result<void, Error> read_listener_files(const config::Listener& listener, const ConfigSnapshot* previous);
    Result<void, Error> read_token_keys(const config::Route& route);
    Result<void, Error> read_encryption_keys();
    Result<void, Error> read_upstream_files(const config::Upstream& upstream, const ConfigSnapshot* previous);
    /// Of upstreams that did not change. Nothing is heard of the others of `previous` any more.
    void inherit_health(const ConfigSnapshot& previous);
    void prepare(telemetry::Metrics& metrics, telemetry::Logger& log, const ConfigSnapshot* previous);

    config::Config config_;
    http::RouteTable routes_;
    std::vector<telemetry::Metrics::Route*> route_metrics_;
    std::vector<Upstream> upstreams_;
    std::shared_ptr<const base::KeyRing> encryption_keys_ = std::make_shared<const base::KeyRing>();
    std::vector<base::TokenRules> token_rules_;  ///< by route; empty for those without a `jwt`
    std::vector<std::shared_ptr<const net::TlsServer>> listener_tls_;
    std::vector<base::Digest> listener_files_;  ///< of what the TLS files of each listener hold
};

/// Which of how many workers.
struct WorkerIndex {
    std::size_t index = 0;
    std::size_t workers = 1;
};

/// What one of `workers` gets of a number that all share: at least one each, so that a small number grows.
std::size_t per_worker_limit(std::size_t total, std::size_t index, std::size_t workers);

/// A generation as one worker has it: with its own connections to the upstreams. On the worker's thread only.
class WorkerConfig {
 public:
    /// Connections to upstreams that are as in `previous` (which may be null) are taken over from it.
    /// `open_connections` counts those to upstreams and must outlive all of them.
    WorkerConfig(std::shared_ptr<const ConfigSnapshot> loaded, const Executor& executor, WorkerIndex worker,
                 std::atomic<int>& open_connections, const WorkerConfig* previous);

    const ConfigSnapshot& snapshot() const { return *snapshot_; }
    const config::Config& config() const { return snapshot_->config(); }
    upstream::Pool& pool(std::size_t upstream) const { return *pools_[upstream]; }

    /// Closes idle connections, and those in use when they come back; but for what `next` (which may be null) took
    /// over.
    void retire(const WorkerConfig* next);

 private:
    std::shared_ptr<const ConfigSnapshot> snapshot_;
    std::vector<std::shared_ptr<upstream::Pool>> pools_;
};

}  // namespace oncegate::proxy
