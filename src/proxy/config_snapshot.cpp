#include "proxy/config_snapshot.hpp"

#include <fmt/format.h>
#include <sys/resource.h>

#include <algorithm>
#include <iterator>

#include "base/text/file.hpp"
#include "config/addresses.hpp"
#include "config/yaml/parser.hpp"
#include "core/credentials/verified_caller.hpp"
#include "routing/record_identity.hpp"

namespace oncegate::proxy {

namespace {

net::TlsServerOptions tls_options(const config::ListenerTls& tls) {
    net::TlsServerOptions options;
    for (const auto& [certificate, key] : tls.certificates) options.certificates.push_back({certificate, key});
    options.client_ca = tls.client_ca;
    options.client_auth = tls.client_auth;
    return options;
}

/// Hashes the contents of the files. An unreadable file is treated as empty; the TLS loader reports the error later.
base::Digest hash_files(const std::vector<std::string>& paths) {
    base::Sha256 digest;
    for (const auto& path : paths) {
        const auto content = base::read_file(path);
        digest.update_prefixed(content ? *content : "");
    }
    return digest.finish();
}

base::Digest hash_tls_files(const config::ListenerTls& tls) {
    std::vector<std::string> paths{tls.client_ca};
    for (const auto& [certificate, key] : tls.certificates) paths.insert(paths.end(), {certificate, key});
    return hash_files(paths);
}

base::Digest hash_system_trust() {
    const auto environment = config::process_environment();
    return hash_files(net::system_trust_files(environment("SSL_CERT_FILE"), environment("SSL_CERT_DIR")));
}

/// Returns the index of the upstream in `config` that has the same name and settings, or nullopt.
std::optional<std::size_t> find_identical_upstream(const config::Config& config, const config::Upstream& upstream) {
    const auto& list = config.upstreams;
    const auto found = std::find(list.begin(), list.end(), upstream);
    if (found == list.end()) return std::nullopt;
    return static_cast<std::size_t>(found - list.begin());
}

/// Returns `pool.max_connections`, reduced to the half of the file descriptors that server/worker reserves for pools.
std::size_t pool_limit(const config::Upstream& upstream) {
    rlimit open_files{};
    if (upstream.protocol == base::Protocol::http2 || ::getrlimit(RLIMIT_NOFILE, &open_files) != 0)
        return upstream.max_connections;
    return std::min<std::size_t>(upstream.max_connections, open_files.rlim_cur / 2);
}

upstream::PoolOptions pool_options(const config::Upstream& upstream, const ConfigSnapshot::Upstream& shared,
                                   WorkerIndex worker, std::atomic<int>& open_connections, telemetry::Logger& log) {
    upstream::PoolOptions options;
    options.servers = upstream.servers;
    options.tls = shared.tls;
    options.tls_server_name = upstream.tls.server_name;
    options.health = shared.health;
    options.protocol = upstream.protocol;
    options.max_keyed_streams = upstream.max_keyed_streams;
    options.connect = upstream.timeouts.connect;
    options.response = upstream.timeouts.response;
    options.idle = upstream.timeouts.idle;
    options.open = &open_connections;
    options.warn = [&log, topic = "upstream " + upstream.name](std::string_view message) {
        log.warn_throttled(topic, message);
    };
    options.on_ntlm = [&log, topic = "login to upstream " + upstream.name] {
        log.warn_throttled(topic,
                           "Oncegate does not support NTLM, because it authenticates a connection that other clients "
                           "would share; use Kerberos or a token");
    };
    options.max_connections = per_worker_limit(pool_limit(upstream), worker.index, worker.workers);
    return options;
}

/// Converts the options of an upstream's pool to those of its pool for identity lookups.
upstream::PoolOptions lookup_pool_options(upstream::PoolOptions options, std::size_t limit) {
    // idempotency/lookup/turns applies the limit to all threads together, so one thread may use all of it.
    options.max_connections = limit;
    options.changes_health = false;
    // On some servers, even an idle connection occupies a worker.
    options.idle = std::min<codec::Timeout>(options.idle, std::chrono::seconds(1));
    return options;
}

/// Names the services that supply the values of `credentials.identity`. Another one can give a user another value.
std::vector<std::string> identity_sources(const config::Config& config, const config::Route& route) {
    const auto& rule = route.policy->credentials;
    // The servers of an upstream change more often than its users do.
    if (rule.lookup) return {"upstream " + config.upstreams[route.upstream].name};
    std::vector<std::string> sources{routing::auth_sources(route, rule.verified_by)};
    if (route.authorize && has_kind(rule.verified_by, core::ScopePart::Kind::auth)) {
        const auto& server = config.upstreams[route.authorize->upstream].servers.front();
        sources.push_back(fmt::format("authorize {}{}{}", server.unix_path, server.authority, route.authorize->target));
    }
    if (route.jwt && has_kind(rule.verified_by, core::ScopePart::Kind::jwt)) {
        for (const auto& issuer : route.jwt->issuer) sources.push_back("issuer " + issuer);
    }
    return sources;
}

}  // namespace

ConfigSnapshot::ConfigSnapshot(config::Config config) : config_(std::move(config)), router_(config_) {}

/// Loads the listener's TLS context. An unchanged context is reused, so that clients can resume their TLS sessions.
Result<void, Error> ConfigSnapshot::read_listener_files(const config::Listener& listener,
                                                        const ConfigSnapshot* previous) {
    const std::size_t position = listener_tls_.size();
    listener_tls_.emplace_back();
    listener_files_.push_back(listener.tls ? hash_tls_files(*listener.tls) : base::Digest());
    if (!listener.tls) return {};
    const bool unchanged = previous != nullptr && position < previous->listener_tls_.size() &&
                           previous->config_.server.listeners[position].tls == listener.tls &&
                           previous->listener_files_[position] == listener_files_[position];
    if (unchanged) {
        listener_tls_.back() = previous->listener_tls_[position];
        return {};
    }
    auto tls = net::TlsServer::load(tls_options(*listener.tls));
    if (tls.has_error()) return Error{fmt::format("listener {}: {}", listener.bind, tls.error().message)};
    listener_tls_.back() = std::move(*tls);
    return {};
}

/// Loads the upstream's TLS context. An unchanged context is reused to preserve pooled connections and TLS sessions.
Result<void, Error> ConfigSnapshot::read_upstream_files(const config::Upstream& upstream,
                                                        const ConfigSnapshot* previous) {
    auto& state = upstreams_.emplace_back();
    if (!upstream.has_https()) return {};
    const auto& [ca, server_name, certificate, private_key, verify] = upstream.tls;
    state.files = hash_files({ca, certificate, private_key});
    const bool uses_system_trust = verify && ca.empty();
    if (uses_system_trust && !system_trust_) system_trust_ = hash_system_trust();
    const auto old_index = previous == nullptr ? std::nullopt : find_identical_upstream(previous->config_, upstream);
    if (old_index && previous->upstreams_[*old_index].files == state.files &&
        (!uses_system_trust || previous->system_trust_ == system_trust_)) {
        state.tls = previous->upstreams_[*old_index].tls;
        return {};
    }
    auto tls = net::TlsClient::load(net::TlsClientOptions{ca, certificate, private_key, verify});
    if (tls.has_error()) return Error{fmt::format("upstream {}: {}", upstream.name, tls.error().message)};
    state.tls = std::move(*tls);
    return {};
}

const RemoteKeys* ConfigSnapshot::find_remote_keys(const RemoteKeys::Source& source) const {
    for (const auto& route : routes_) {
        const auto found = std::ranges::find(route.remote_keys, source, &RemoteKeys::source);
        if (found != route.remote_keys.end()) return &*found;
    }
    return nullptr;
}

/// Registers the route's identity providers without contacting them. Routes with the same provider share its cached
/// keys, and a reload keeps them, because the provider may be unavailable at that time.
Result<void, Error> ConfigSnapshot::add_remote_keys(const config::Jwt& jwt, const ConfigSnapshot* previous) {
    auto& providers = routes_.back().remote_keys;
    const bool discovery = jwt.keys.empty();
    for (const auto& url : discovery ? jwt.issuer : jwt.keys) {
        if (!config::has_http_scheme(url)) continue;
        const RemoteKeys::Source source{url, discovery, jwt.ca};
        if (const auto* registered = find_remote_keys(source)) {
            providers.push_back(*registered);
            continue;
        }
        auto tls = net::TlsClient::load(net::TlsClientOptions{source.ca, "", "", true});
        if (!tls) return tls.error();
        providers.emplace_back(source, std::move(*tls),
                               previous != nullptr ? previous->find_remote_keys(source) : nullptr);
    }
    return {};
}

Result<void, Error> ConfigSnapshot::read_route_files(const config::Route& route, const ConfigSnapshot* previous) {
    const auto invalid = [&](std::string_view subject, const Error& error) {
        return Error{fmt::format("route {}: {}: {}", route.name, subject, error.message)};
    };
    auto& state = routes_.emplace_back();
    if (route.policy && route.policy->credentials.verifies_callers()) {
        const auto& rule = route.policy->credentials;
        state.caller_sources = routing::auth_sources(route, rule.verified_by);
        state.identity_setting = core::identity_setting(rule, identity_sources(config_, route));
    }
    if (route.signature) {
        const auto content = base::read_text_file(route.signature->secret_file);
        auto secrets = content ? core::parse_signature_secrets(*route.signature, *content) : content.error();
        if (!secrets) return invalid("signature.secret_file: " + route.signature->secret_file, secrets.error());
        state.signature_secrets = std::move(*secrets);
    }
    if (!route.jwt) return {};
    if (const auto added = add_remote_keys(*route.jwt, previous); !added) return invalid("jwt", added.error());
    auto& rules = state.token_rules;
    // The keys of all files are loaded, so that old and new keys are both accepted during a rotation.
    for (const auto& path : route.jwt->keys) {
        if (config::has_http_scheme(path)) continue;
        const auto content = base::read_text_file(path);
        if (!content) return invalid(fmt::format("jwt: cannot read '{}'", path), content.error());
        auto keys = base::parse_token_keys(*content);
        if (!keys) return invalid("jwt: " + path, keys.error());
        std::move(keys->begin(), keys->end(), std::back_inserter(rules.keys));
    }
    rules.algorithms = route.jwt->algorithms;
    rules.issuers = route.jwt->issuer;
    rules.audiences = route.jwt->audience;
    if (!state.remote_keys.empty() || base::can_verify(rules)) return {};
    return invalid("jwt", Error{"no key matches the configured algorithms; check jwt.keys and jwt.algorithms"});
}

Result<void, Error> ConfigSnapshot::read_files(const ConfigSnapshot* previous) {
    if (const auto& path = config_.store.encryption_key_file; !path.empty()) {
        auto keys = base::KeyRing::load(path);
        if (!keys) return Error{"store.encryption_key_file: " + keys.error().message};
        encryption_keys_ = std::move(*keys);
    }
    for (const auto& listener : config_.server.listeners) {
        if (const auto result = read_listener_files(listener, previous); !result) return result.error();
    }
    for (const auto& upstream : config_.upstreams) {
        if (const auto result = read_upstream_files(upstream, previous); !result) return result.error();
    }
    for (const auto& route : config_.routes) {
        if (const auto result = read_route_files(route, previous); !result) return result.error();
    }
    return {};
}

/// Registers the metrics. The upstreams that a reload did not change keep the health state of their servers.
void ConfigSnapshot::prepare(telemetry::Metrics& metrics, telemetry::Logger& log, const ConfigSnapshot* previous) {
    for (std::size_t i = 0; const auto& route : config_.routes) {
        auto& counts = metrics.route(route.name);
        routes_[i++].counts = &counts;
        if (!route.policy) continue;
        counts.export_all_outcomes = true;
        if (route.policy->credentials.lookup) counts.export_identity_lookups = true;
        if (route.policy->mode == core::Mode::observe) counts.export_all_would_be = true;
    }
    for (std::size_t i = 0; previous != nullptr && i < previous->upstreams_.size(); ++i) {
        const auto& old = previous->upstreams_[i];
        if (const auto index = find_identical_upstream(config_, previous->config_.upstreams[i])) {
            upstreams_[*index].health = old.health;
            upstreams_[*index].reporter = old.reporter;
        } else {
            old.reporter->detach();  // The old state must no longer be reported in logs and metrics.
        }
    }
    for (std::size_t i = 0; i < upstreams_.size(); ++i) {
        const auto& upstream = config_.upstreams[i];
        upstreams_[i].counts = &metrics.upstream(upstream.name);
        if (upstreams_[i].health) continue;
        auto reporter = std::make_unique<telemetry::HealthReporter>(upstream, metrics, log);
        upstreams_[i].reporter = reporter.get();
        upstreams_[i].health =
            std::make_shared<upstream::Health>(upstream.servers.size(), upstream.ejection, std::move(reporter));
    }
}

Result<std::shared_ptr<const ConfigSnapshot>, Error> ConfigSnapshot::make(config::Config config,
                                                                          telemetry::Metrics& metrics,
                                                                          telemetry::Logger& log,
                                                                          const ConfigSnapshot* previous,
                                                                          std::shared_ptr<ClosedRoutes> closed) {
    std::shared_ptr<ConfigSnapshot> loaded(new ConfigSnapshot(std::move(config)));
    loaded->closed_routes_ = closed ? std::move(closed) : std::make_shared<ClosedRoutes>();
    if (const auto result = loaded->read_files(previous); !result) return result.error();
    loaded->prepare(metrics, log, previous);
    return std::shared_ptr<const ConfigSnapshot>(std::move(loaded));
}

std::vector<upstream::HealthCheckOptions> ConfigSnapshot::health_checks() const {
    std::vector<upstream::HealthCheckOptions> checks;
    for (std::size_t i = 0; i < upstreams_.size(); ++i) {
        const auto& upstream = config_.upstreams[i];
        auto& check = checks.emplace_back();
        check.servers = upstream.servers;
        check.health = upstreams_[i].health;
        check.tls = upstreams_[i].tls;
        check.tls_server_name = upstream.tls.server_name;
        check.protocol = upstream.protocol;
        if (!upstream.health) continue;
        check.path = upstream.health->path;
        check.interval = upstream.health->interval;
        check.timeout = upstream.timeouts.connect + upstream.timeouts.response;
    }
    return checks;
}

std::size_t per_worker_limit(std::size_t total, std::size_t index, std::size_t workers) {
    return std::max<std::size_t>(1, total / workers + (index < total % workers ? 1 : 0));
}

std::size_t lookup_limit(const config::Config& config, std::size_t upstream) {
    const bool has_lookups = std::ranges::any_of(config.routes, [&](const config::Route& route) {
        return route.upstream == upstream && route.policy && route.policy->credentials.lookup;
    });
    return has_lookups ? std::max<std::size_t>(1, pool_limit(config.upstreams[upstream]) / 2) : 0;
}

WorkerConfig::WorkerConfig(std::shared_ptr<const ConfigSnapshot> loaded, const Executor& executor, WorkerIndex worker,
                           std::atomic<int>& open_connections, telemetry::Logger& log, const WorkerConfig* previous)
    : snapshot_(std::move(loaded)),
      work_queue_(previous != nullptr ? previous->work_queue_ : std::make_shared<async::WorkQueue>(executor)),
      large_body_queue_(previous != nullptr ? previous->large_body_queue_
                                            : std::make_shared<async::WorkQueue>(executor)),
      file_queue_(previous != nullptr ? previous->file_queue_ : std::make_shared<async::WorkQueue>(executor)) {
    const auto& upstreams = config().upstreams;
    for (std::size_t i = 0; i < upstreams.size(); ++i) {
        const auto old_index =
            previous == nullptr ? std::nullopt : find_identical_upstream(previous->config(), upstreams[i]);
        // The TLS files may have changed even if the settings are the same.
        const bool reusable = old_index && previous->snapshot().upstream(*old_index).tls == snapshot().upstream(i).tls;
        const auto options = pool_options(upstreams[i], snapshot().upstream(i), worker, open_connections, log);
        pools_.push_back(reusable ? previous->pools_[*old_index] : std::make_shared<upstream::Pool>(executor, options));
        auto& lookups = lookup_pools_.emplace_back();
        const auto limit = lookup_limit(config(), i);
        if (limit == 0) continue;
        if (reusable) lookups = previous->lookup_pools_[*old_index];
        if (!lookups) lookups = std::make_shared<upstream::Pool>(executor, lookup_pool_options(options, limit));
    }
}

void WorkerConfig::retire(const WorkerConfig* next) {
    for (const auto list : {&WorkerConfig::pools_, &WorkerConfig::lookup_pools_}) {
        for (const auto& pool : this->*list) {
            if (pool && (next == nullptr || !std::ranges::contains(next->*list, pool))) pool->shut_down();
        }
    }
}

}  // namespace oncegate::proxy
