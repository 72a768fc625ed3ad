#include "server/server.hpp"

#include <openssl/rand.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <cstdlib>
#include <optional>
#include <set>
#include <thread>

#include "config/load/load.hpp"
#include "server/version.hpp"
#include "store/batcher.hpp"
#include "store/cache/cached_store.hpp"
#include "store/encryption/encrypted_store.hpp"
#include "telemetry/health_reporter.hpp"
#include "telemetry/trace_context.hpp"

namespace oncegate::server {

using std::chrono::milliseconds;

namespace {

constexpr milliseconds store_watch{1'000};
constexpr milliseconds file_watch{1'000};
/// At the end of a drain; the collector has had what came before.
constexpr milliseconds last_spans_limit{2'000};
/// Wrappers and service managers pass a stop on to a process that has heard it already: what comes so soon is the same
/// request.
constexpr milliseconds same_stop{1'000};
constexpr std::size_t reap_step = 500;
constexpr std::size_t admin_connections_max = 1000;

/// A count of records that is older says nothing.
constexpr std::chrono::minutes census_age_max{2};

std::size_t thread_count(const config::Config& config) {
    if (config.server.threads > 0) return config.server.threads;
    return std::max(1U, std::thread::hardware_concurrency());
}

net::BindAddress address_of(const std::string& bind) {
    const auto address = net::parse_bind(bind);
    if (!address) throw StartupError("cannot read the address " + bind);
    return *address;
}

/// For names in the log until the store says by what all instances make them.
std::string random_secret() {
    std::array<unsigned char, 32> bytes{};
    if (RAND_bytes(bytes.data(), static_cast<int>(bytes.size())) != 1) throw StartupError("no randomness");
    return {bytes.begin(), bytes.end()};
}

/// The loops of a thread end by cancellation only.
Task<bool> paused(Timer& timer, milliseconds pause) {
    timer.expires_after(pause);
    const auto [stopped] = co_await timer.async_wait(as_result);
    co_return !stopped;
}

}  // namespace

Server::Server(std::string file, config::Config config)
    : file_(std::move(file)),
      files_(config),
      migrates_(config.store.migrate),
      metrics_(version()),
      access_log_(config.log),
      log_(config.log),
      generation_(first_generation(std::move(config))),
      log_names_(random_secret()),
      shared_{in_flight_, metrics_,   access_log_,
              log_,       log_names_, std::string("oncegate-").append(telemetry::random_hex(4))},
      signals_(main_context_),
      exporter_(main_context_.get_executor(), shared_.spans, metrics_, log_,
                {std::string(version()), shared_.pseudonym}),
      exporting_(main_context_.get_executor(), [](std::exception_ptr) {}),
      admin_tasks_(main_context_.get_executor(), [](std::exception_ptr) {}),
      admin_connections_(main_context_.get_executor(),
                         [this](std::exception_ptr) { log_.debug("a connection of the admin listener broke off"); }) {
    for (const int number : {SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2}) signals_.add(number);
    metrics_.show_dropped(access_log_.dropped(), log_.dropped());
    exporter_.send_to(generation_->config().tracing);
    if (const auto& secret = generation_->config().log.hash_key; !secret.empty()) log_names_.learn(secret);
    open_store();
    open_cache();
    make_workers();
    make_admin();
    bind_all();
    bind_admin();
}

std::shared_ptr<const proxy::ConfigSnapshot> Server::first_generation(config::Config config) {
    auto made = proxy::ConfigSnapshot::make(std::move(config), metrics_, log_, nullptr);
    if (made.has_error()) throw UnusableFile(made.error());
    return std::move(*made);
}

Server::~Server() = default;

void Server::open_store() {
    const auto& store = generation_->config().store;
    const store::DatabaseOptions options{store.url, store.schema, store.timeout};
    database_ = store::open_database(options);
    const auto trouble = reach_schema();
    schema_ready_ = trouble.empty();
    note_store(trouble);
    if (!trouble.empty() && store.required) throw StartupError("store: " + trouble);
}

/// Blocking; any thread.
std::string Server::reach_schema() {
    const auto schema = migrates_ ? database_->migrate() : database_->check();
    if (!schema) return schema.error().message;
    if (const auto begun = database_->begun(); !begun.empty())
        log_.info("a new database was begun: " + begun +
                  " (keys that were accepted with another one are unknown here)");
    if (const auto secret = database_->log_secret(); !secret.empty()) log_names_.learn(secret);
    return {};
}

void Server::open_cache() {
    const auto& wanted = generation_->config().store.cache;
    if (wanted.bytes == 0) return;
    cache_ = std::make_unique<store::ResponseCache>(store::ResponseCache::Bounds{wanted.bytes, wanted.max_age});
    metrics_.show(*cache_);
}

std::unique_ptr<store::Store> Server::make_store(const Executor& executor, std::size_t connections) {
    std::vector<std::unique_ptr<store::Backend>> backends;
    for (std::size_t n = 0; n < connections; ++n) backends.push_back(database_->connect(executor));
    store::BatcherLimits limits;
    limits.operation_timeout = generation_->config().store.timeout;
    auto store = store::make_batched_store(executor, std::move(backends), limits, metrics_);
    store = store::make_encrypted_store(std::move(store), sealing_keys_, metrics_);
    if (cache_) store = store::make_cached_store(std::move(store), *cache_);
    return store;
}

void Server::make_workers() {
    const auto& config = generation_->config();
    sealing_keys_.replace(generation_->sealing_keys());
    const auto threads = thread_count(config);
    for (std::size_t i = 0; i < threads; ++i) {
        const auto each = config.store.connections == 0 ? database_->connections_per_thread()
                                                        : proxy::per_worker_limit(config.store.connections, i, threads);
        auto& thread = threads_.emplace_back(shared_);
        thread.set_worker(std::make_unique<proxy::Worker>(
            thread.executor(), shared_, generation_, make_store(thread.executor(), each), proxy::Place{i, threads}));
    }
}

void Server::make_admin() {
    admin_store_ = make_store(main_context_.get_executor(), 1);
    const admin::Services services{*this, metrics_, *admin_store_, log_, log_names_, shared_.recent};
    admin_ = std::make_unique<admin::AdminServer>(services);
}

void Server::bind_all() {
    for (const auto& listener : generation_->config().server.listeners) {
        auto address = address_of(listener.bind);
        try {
            if (const auto taken = net::probe_bind(address)) throw boost::system::system_error(taken);
            for (auto& thread : threads_) address.port = thread.listen(address);
        } catch (const boost::system::system_error& error) {
            throw StartupError("cannot listen on " + listener.bind + ": " + error.code().message());
        }
        log_.info("listening on " + listener.bind);
    }
}

void Server::bind_admin() {
    const auto& bind = generation_->config().admin.bind;
    const auto address = address_of(bind);
    try {
        if (const auto taken = net::probe_bind(address)) throw boost::system::system_error(taken);
        admin_listener_ = std::make_unique<net::Listener>(main_context_.get_executor(), address);
    } catch (const boost::system::system_error& error) {
        throw StartupError("cannot listen on " + bind + " (admin): " + error.code().message());
    }
}

void Server::run() {
    threads_.front().add_service(look_after_store());
    threads_.front().add_service(reap_expired(threads_.front().worker()));
    if (cache_) threads_.front().add_service(store::poll_invalidations(*threads_.front().worker().store, *cache_));
    for (auto& thread : threads_) thread.start();
    admin_tasks_.spawn(admin_listener_->run([this](std::unique_ptr<net::Stream> stream) {
        if (admin_connections_.size() < admin_connections_max)
            admin_connections_.spawn(admin_->serve(std::move(stream)));
    }));
    admin_tasks_.spawn(handle_signals());
    admin_tasks_.spawn(watch_files());
    check_health();
    exporting_.spawn(exporter_.run());
    main_context_.run();
    access_log_.flush();
}

void Server::note_store(std::string trouble) {
    metrics_.store_answers(trouble.empty());
    const std::lock_guard lock(store_trouble_mutex_);
    if (trouble == store_trouble_) return;
    if (trouble.empty()) {
        log_.info("the store is there");
    } else {
        log_.warning("store: " + trouble);
    }
    store_trouble_ = std::move(trouble);
}

Task<std::string> Server::prepare_schema() {
    auto call = [this] { return reach_schema(); };
    auto trouble = co_await blocking_.run(std::move(call));
    schema_ready_ = trouble.empty();
    co_return trouble;
}

Task<void> Server::look_after_store() {
    auto& worker = threads_.front().worker();
    Timer timer(worker.executor);
    do {
        std::string trouble;
        if (!schema_ready_) trouble = co_await prepare_schema();
        if (trouble.empty()) {
            const auto probed = co_await worker.store->probe();
            if (!probed) trouble = probed.error().message;
        }
        note_store(std::move(trouble));
    } while (co_await paused(timer, store_watch));
}

Task<void> Server::reap_expired(proxy::Worker& worker) {
    Timer timer(worker.executor);
    auto counted_at = std::chrono::steady_clock::now();
    while (co_await paused(timer, store_watch)) {
        bool more = true;
        while (more && worker.store->reachable()) {
            const auto step = co_await worker.store->reap(reap_step);
            more = step.has_value() && step->more;
            if (step.has_value() && step->records > 0) metrics_.reaped(step->records);
            if (step.has_value() && step->counts) {
                metrics_.records(step->counts);
                counted_at = std::chrono::steady_clock::now();
            }
        }
        // Where one instance of many counts, it may be another one by now.
        if (std::chrono::steady_clock::now() - counted_at > census_age_max) metrics_.records(std::nullopt);
    }
}

std::vector<std::string> Server::reasons_not_ready() const {
    std::vector<std::string> reasons;
    if (shared_.draining) reasons.emplace_back("draining");
    const std::lock_guard lock(store_trouble_mutex_);
    if (!store_trouble_.empty()) reasons.push_back("store: " + store_trouble_);
    return reasons;
}

Task<void> Server::handle_signals() {
    std::optional<std::chrono::steady_clock::time_point> asked_to_stop;
    for (;;) {
        const auto [error, signal] = co_await signals_.async_wait(as_result);
        if (error) co_return;
        if (signal == SIGUSR2) continue;  // other proxies' word for an upgrade of the program: not spoken here
        if (signal == SIGUSR1 || signal == SIGHUP) {
            reopen_log();
            if (signal == SIGHUP) reload();
            continue;
        }
        const auto now = std::chrono::steady_clock::now();
        if (!asked_to_stop) {
            asked_to_stop = now;
            admin_tasks_.spawn(drain());
        } else if (now - *asked_to_stop > same_stop) {  // asked twice: at once
            access_log_.flush();
            std::_Exit(EXIT_FAILURE);
        }
    }
}

void Server::reopen_log() {
    if (!access_log_.reopen()) log_.error("log.file could not be opened anew; the old one goes on");
}

std::shared_ptr<const config::Config> Server::config() const { return {generation_, &generation_->config()}; }

void Server::reload() {
    auto loaded = config::load_file(file_, config::process_environment());
    if (loaded.config) return put_in_force(std::move(*loaded.config), "the configuration was reloaded");
    for (const auto& error : loaded.errors) log_.error(error.text());
    log_.error("the configuration was not reloaded; the running one goes on");
    metrics_.reloaded(telemetry::Metrics::Reload::refused);
}

void Server::put_in_force(config::Config next, std::string_view what) {
    const auto before = generation_;
    std::string trouble = needs_restart(before->config(), next);
    if (!trouble.empty()) trouble.append(" changed, which takes effect at a start only");
    FileWatch files(next);  // before the files are read: a change in between is then seen
    if (trouble.empty()) {
        auto made = proxy::ConfigSnapshot::make(std::move(next), metrics_, log_, generation_.get());
        if (made.has_value()) {
            generation_ = std::move(*made);
        } else {
            trouble = made.error();
        }
    }
    if (!trouble.empty()) {
        log_.error("the configuration was not reloaded; the running one goes on: " + trouble);
        return metrics_.reloaded(telemetry::Metrics::Reload::refused);
    }
    sealing_keys_.replace(generation_->sealing_keys());
    database_->set_url(generation_->config().store.url);
    for (auto& thread : threads_) thread.adopt(generation_);
    exporter_.send_to(generation_->config().tracing);
    files_ = std::move(files);
    check_health();
    forget_servers_of(before->config());
    log_.info(what);
    metrics_.reloaded(telemetry::Metrics::Reload::taken);
}

void Server::check_health() {
    auto before = std::exchange(checks_, {});
    for (auto& options : generation_->health_checks()) {
        const auto same = std::find_if(before.begin(), before.end(), [&](const Check& check) {
            return check.task && check.health == options.health && check.tls == options.tls;
        });
        if (same != before.end()) {
            checks_.push_back(std::move(*same));
            continue;
        }
        auto task = std::make_unique<async::TaskSet>(main_context_.get_executor(), [](std::exception_ptr) {});
        auto& check = checks_.emplace_back(Check{options.health, options.tls, std::move(task)});
        check.task->spawn(upstream::check_health(std::move(options)));
    }
    for (auto& check : before) {
        if (check.task) admin_tasks_.spawn(end_checks(std::move(check.task)));
    }
}

void Server::forget_servers_of(const config::Config& before) {
    const auto names = [](const config::Config& config) {
        std::set<std::pair<std::string, std::string>> all;
        for (const auto& upstream : config.upstreams) {
            for (const auto& server : upstream.servers) all.emplace(upstream.name, telemetry::server_name(server));
        }
        return all;
    };
    const auto now = names(generation_->config());
    for (const auto& [upstream, server] : names(before)) {
        if (!now.contains({upstream, server})) metrics_.forget_server(upstream, server);
    }
}

Task<void> Server::end_checks(std::unique_ptr<async::TaskSet> ending) {
    ending->cancel_all();
    co_await ending->wait_empty();
}

Task<void> Server::watch_files() {
    Timer timer(main_context_);
    while (co_await paused(timer, file_watch)) {
        // A certificate and its key are replaced one after the other: what does not fit is tried again at the next
        // change.
        if (files_.changed())
            put_in_force(generation_->config(), "certificates and keys were taken anew: their files changed");
    }
}

Task<void> Server::drain() {
    log_.info("draining");
    shared_.draining = true;
    for (auto& thread : threads_) thread.drain(generation_->config().server.timeouts.drain);
    async::BlockingThread waiting("oncegate-drain");
    auto* threads = &threads_;
    auto join_all = [threads] {
        for (auto& thread : *threads) thread.join();
        return 0;
    };
    co_await waiting.run(std::move(join_all));
    co_await exporter_.finish(last_spans_limit);
    exporting_.cancel_all();
    co_await exporting_.wait_empty();
    admin_->close();
    admin_connections_.cancel_all();
    co_await admin_connections_.wait_empty();
    log_.info("drained");
    main_context_.stop();
}

}  // namespace oncegate::server
