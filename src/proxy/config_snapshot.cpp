#include "proxy/config_snapshot.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>

#include "config/yaml/readers.hpp"
#include "telemetry/health_reporter.hpp"

namespace oncegate::proxy {

namespace {

std::vector<http::RouteMatch> matches(const config::Config& config) {
    std::vector<http::RouteMatch> list;
    for (const auto& route : config.routes) list.push_back(route.match);
    return list;
}

net::TlsServerOptions tls_options(const config::ListenerTls& tls) {
    net::TlsServerOptions options;
    for (const auto& [certificate, key] : tls.certificates) options.certificates.push_back({certificate, key});
    options.client_ca = tls.client_ca;
    options.client_auth = tls.client_auth;
    return options;
}

/// Empty for a file that cannot be read.
std::string content_of(const std::string& path) {
    const auto content = config::read_file(path);
    return content ? *content : "";
}

/// What the files hold now, one after the other. An unreadable one counts as empty: loading it says what is wrong.
base::Digest digest_of(const std::vector<std::string>& paths) {
    base::Sha256 digest;
    for (const auto& path : paths) digest.update_prefixed(content_of(path));
    return digest.finish();
}

base::Digest digest_of_files(const config::ListenerTls& tls) {
    std::vector<std::string> paths{tls.client_ca};
    for (const auto& [certificate, key] : tls.certificates) paths.insert(paths.end(), {certificate, key});
    return digest_of(paths);
}

/// Position of the same upstream with the same settings in an earlier configuration.
std::optional<std::size_t> same_upstream(const config::Config& earlier, const config::Upstream& upstream) {
    const auto& list = earlier.upstreams;
    const auto found = std::find(list.begin(), list.end(), upstream);
    if (found == list.end()) return std::nullopt;
    return static_cast<std::size_t>(found - list.begin());
}

upstream::PoolOptions pool_options(const config::Upstream& upstream, const ConfigSnapshot::Upstream& shared,
                                   WorkerIndex place, std::atomic<int>& open_connections) {
    upstream::PoolOptions options;
    options.servers = upstream.servers;
    options.tls = shared.tls;
    options.tls_server_name = upstream.tls.server_name;
    options.health = shared.health;
    options.balance = upstream.balance;
    options.connect = upstream.timeouts.connect;
    options.idle = upstream.timeouts.idle;
    options.open = &open_connections;
    options.max_connections = per_worker_limit(upstream.max_connections, place.index, place.workers);
    return options;
}

}  // namespace

ConfigSnapshot::ConfigSnapshot(config::Config config) : config_(std::move(config)), routes_(matches(config_)) {}

/// Clients resume their sessions only with the object that made them: it is kept while nothing about it changes.
std::string ConfigSnapshot::read_listener_files(const config::Listener& listener, const ConfigSnapshot* before) {
    const std::size_t position = listener_tls_.size();
    listener_tls_.emplace_back();
    listener_files_.push_back(listener.tls ? digest_of_files(*listener.tls) : base::Digest());
    if (!listener.tls) return {};
    const bool known = before != nullptr && position < before->listener_tls_.size() &&
                       before->config_.server.listeners[position].tls == listener.tls &&
                       before->listener_files_[position] == listener_files_[position];
    if (known) {
        listener_tls_.back() = before->listener_tls_[position];
        return {};
    }
    auto tls = net::TlsServer::load(tls_options(*listener.tls));
    if (tls.has_error()) return std::string("listener ").append(listener.bind).append(": ").append(tls.error());
    listener_tls_.back() = std::move(*tls);
    return {};
}

/// Kept connections and sessions live with the object, too.
std::string ConfigSnapshot::read_upstream_files(const config::Upstream& upstream, const ConfigSnapshot* before) {
    auto& made = upstreams_.emplace_back();
    if (!upstream.has_https()) return {};
    const auto& [ca, server_name, certificate, private_key, verify] = upstream.tls;
    made.files = digest_of({ca, certificate, private_key});
    const auto earlier = before == nullptr ? std::nullopt : same_upstream(before->config_, upstream);
    if (earlier && before->upstreams_[*earlier].files == made.files) {
        made.tls = before->upstreams_[*earlier].tls;
        return {};
    }
    auto tls = net::TlsClient::load(net::TlsClientOptions{ca, certificate, private_key, verify});
    if (tls.has_error()) return std::string("upstream ").append(upstream.name).append(": ").append(tls.error());
    made.tls = std::move(*tls);
    return {};
}

/// The keys of all files count: an old one and a new one may stand side by side while tokens of both are about.
std::string ConfigSnapshot::read_token_keys(const config::Route& route) {
    auto& rules = token_rules_.emplace_back();
    if (!route.jwt) return {};
    const std::string place = std::string("route ").append(route.name).append(": jwt: ");
    for (const auto& path : route.jwt->keys) {
        const auto content = config::read_file(path);
        if (!content) return fmt::format("{}{}: cannot be read: {}", place, path, content.error().message);
        auto keys = base::parse_token_keys(*content);
        if (keys.has_error()) return std::string(place).append(path).append(": ").append(keys.error().message);
        std::move(keys->begin(), keys->end(), std::back_inserter(rules.keys));
    }
    rules.algorithms = route.jwt->algorithms;
    rules.issuers = route.jwt->issuer;
    rules.audiences = route.jwt->audience;
    if (base::can_verify(rules)) return {};
    return std::string(place).append("no key in its files is for one of its algorithms");
}

std::string ConfigSnapshot::read_sealing_keys() {
    const auto& path = config_.store.encryption_key_file;
    if (path.empty()) return {};
    auto keys = base::KeyRing::load(path);
    if (keys.has_error()) return std::string("store.encryption_key_file: ").append(keys.error().message);
    sealing_keys_ = std::move(*keys);
    return {};
}

std::string ConfigSnapshot::read_files(const ConfigSnapshot* before) {
    if (auto trouble = read_sealing_keys(); !trouble.empty()) return trouble;
    for (const auto& listener : config_.server.listeners) {
        auto trouble = read_listener_files(listener, before);
        if (!trouble.empty()) return trouble;
    }
    for (const auto& upstream : config_.upstreams) {
        auto trouble = read_upstream_files(upstream, before);
        if (!trouble.empty()) return trouble;
    }
    for (const auto& route : config_.routes) {
        auto trouble = read_token_keys(route);
        if (!trouble.empty()) return trouble;
    }
    return {};
}

void ConfigSnapshot::take_over_health(const ConfigSnapshot& before) {
    std::vector<bool> goes_on(before.upstreams_.size());
    for (std::size_t i = 0; i < upstreams_.size(); ++i) {
        const auto earlier = same_upstream(before.config_, config_.upstreams[i]);
        if (!earlier) continue;
        upstreams_[i].health = before.upstreams_[*earlier].health;
        upstreams_[i].news = before.upstreams_[*earlier].news;
        goes_on[*earlier] = true;
    }
    for (std::size_t i = 0; i < goes_on.size(); ++i) {
        if (!goes_on[i]) before.upstreams_[i].news->detach();
    }
}

void ConfigSnapshot::prepare(telemetry::Metrics& metrics, telemetry::Logger& log, const ConfigSnapshot* before) {
    for (const auto& route : config_.routes) {
        auto& counts = *route_counts_.emplace_back(&metrics.route(route.name));
        if (!route.policy) continue;
        counts.export_all_outcomes = true;
        if (route.policy->mode == core::Mode::shadow) counts.export_all_shadowed = true;
    }
    if (before != nullptr) take_over_health(*before);
    for (std::size_t i = 0; i < upstreams_.size(); ++i) {
        const auto& upstream = config_.upstreams[i];
        upstreams_[i].counts = &metrics.upstream(upstream.name);
        if (upstreams_[i].health) continue;
        auto news = std::make_unique<telemetry::HealthReporter>(upstream, metrics, log);
        upstreams_[i].news = news.get();
        upstreams_[i].health =
            std::make_shared<upstream::Health>(upstream.servers.size(), upstream.ejection, std::move(news));
    }
}

Result<std::shared_ptr<const ConfigSnapshot>, std::string> ConfigSnapshot::make(config::Config config,
                                                                                telemetry::Metrics& metrics,
                                                                                telemetry::Logger& log,
                                                                                const ConfigSnapshot* before) {
    std::shared_ptr<ConfigSnapshot> generation(new ConfigSnapshot(std::move(config)));
    auto trouble = generation->read_files(before);
    if (!trouble.empty()) return trouble;
    generation->prepare(metrics, log, before);
    return std::shared_ptr<const ConfigSnapshot>(std::move(generation));
}

std::vector<upstream::HealthCheckOptions> ConfigSnapshot::health_checks() const {
    std::vector<upstream::HealthCheckOptions> checks;
    for (std::size_t i = 0; i < upstreams_.size(); ++i) {
        const auto& upstream = config_.upstreams[i];
        if (!upstream.health) continue;
        upstream::HealthCheckOptions check;
        check.servers = upstream.servers;
        check.health = upstreams_[i].health;
        check.tls = upstreams_[i].tls;
        check.tls_server_name = upstream.tls.server_name;
        check.path = upstream.health->path;
        check.interval = upstream.health->interval;
        check.limit = upstream.timeouts.connect + upstream.timeouts.response;
        check.unhealthy_after = upstream.health->unhealthy_after;
        check.healthy_after = upstream.health->healthy_after;
        checks.push_back(std::move(check));
    }
    return checks;
}

std::size_t per_worker_limit(std::size_t total, std::size_t index, std::size_t workers) {
    return std::max<std::size_t>(1, total / workers + (index < total % workers ? 1 : 0));
}

WorkerConfig::WorkerConfig(std::shared_ptr<const ConfigSnapshot> generation, const Executor& executor,
                           WorkerIndex place, std::atomic<int>& open_connections, const WorkerConfig* before)
    : generation_(std::move(generation)) {
    const auto& upstreams = config().upstreams;
    for (std::size_t i = 0; i < upstreams.size(); ++i) {
        const auto earlier = before == nullptr ? std::nullopt : same_upstream(before->config(), upstreams[i]);
        // The files that https rests on may have changed although the settings did not.
        const bool kept = earlier && before->shared().upstream(*earlier).tls == shared().upstream(i).tls;
        pools_.push_back(
            kept ? before->pools_[*earlier]
                 : std::make_shared<upstream::Pool>(
                       executor, pool_options(upstreams[i], shared().upstream(i), place, open_connections)));
    }
}

void WorkerConfig::retire(const WorkerConfig* next) {
    for (const auto& pool : pools_) {
        const bool taken_over =
            next != nullptr && std::find(next->pools_.begin(), next->pools_.end(), pool) != next->pools_.end();
        if (!taken_over) pool->shut_down();
    }
}

}  // namespace oncegate::proxy
