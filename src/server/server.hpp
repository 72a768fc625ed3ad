#pragma once
// The running program: threads, store, admin listener, background work and signals, wired together. Nothing of the
// product is decided here.

#include <boost/asio/io_context.hpp>
#include <boost/asio/signal_set.hpp>
#include <list>
#include <memory>
#include <mutex>
#include <stdexcept>
#include <string>
#include <vector>

#include "admin/server.hpp"
#include "async/blocking_thread.hpp"
#include "async/task.hpp"
#include "base/crypto/key_ring.hpp"
#include "config/config.hpp"
#include "server/reload.hpp"
#include "server/worker_thread.hpp"
#include "store/backend.hpp"
#include "store/cache/response_cache.hpp"
#include "telemetry/otlp/exporter.hpp"

namespace oncegate::server {

/// Exit code 1: a file that the configuration names cannot be used (a certificate, a key).
class UnusableFile : public std::runtime_error {
 public:
    using std::runtime_error::runtime_error;
};

/// Exit code 2: a port is taken, or the store that is required cannot be reached.
class StartupError : public std::runtime_error {
 public:
    using std::runtime_error::runtime_error;
};

class Server final : public admin::Status {
 public:
    /// Opens the store and binds every listener; throws StartupError or UnusableFile. `file` is where `config` came
    /// from, for reloads.
    Server(std::string file, config::Config config);
    ~Server() override;

    /// Serves until SIGTERM, SIGINT or SIGQUIT, then drains; the same again, a second later or more, ends it at once.
    /// SIGHUP reloads and opens the access log anew, SIGUSR1 does only the latter. On the calling thread, which also
    /// runs the admin listener.
    void run();

    std::vector<std::string> reasons_not_ready() const override;
    std::shared_ptr<const config::Config> config() const override;

 private:
    std::shared_ptr<const proxy::ConfigSnapshot> first_generation(config::Config config);
    void open_store();
    std::string reach_schema();
    void open_cache();
    std::unique_ptr<store::Store> make_store(const Executor& executor, std::size_t connections);
    void make_workers();
    void make_admin();
    void bind_all();
    void bind_admin();

    /// Watches the store, brings its schema up to date when that could not be done at the start, and removes what has
    /// expired.
    Task<void> look_after_store();
    Task<void> reap_expired(proxy::Worker& worker);
    Task<std::string> prepare_schema();
    void note_store(std::string trouble);

    Task<void> handle_signals();

    /// Loads the file anew; what is wrong with it is logged, and the running configuration goes on.
    void reload();
    /// Puts `next` in force on every thread, or says why not; `what` was reloaded then.
    void put_in_force(config::Config next, std::string_view what);
    void forget_servers_of(const config::Config& before);
    void reopen_log();
    /// Takes certificates and keys anew when their files change.
    Task<void> watch_files();
    /// Begins the active health checks of the configuration in force. Those of upstreams that did not change go on,
    /// others end.
    void check_health();
    Task<void> end_checks(std::unique_ptr<async::TaskSet> ending);

    Task<void> drain();

    std::string file_;
    FileWatch files_;
    bool migrates_;  ///< `store.migrate`, which a reload does not change
    idempotency::SingleFlight in_flight_;
    telemetry::Metrics metrics_;
    telemetry::AccessLog access_log_;
    telemetry::Logger log_;
    std::shared_ptr<const proxy::ConfigSnapshot>
        generation_;  ///< in force; read and replaced on the calling thread only
    core::LogIdCodec log_names_;
    proxy::ProcessContext shared_;
    base::CurrentKeys sealing_keys_;  ///< those of the generation in force
    std::unique_ptr<store::Database> database_;
    std::unique_ptr<store::ResponseCache> cache_;  ///< null: nothing is remembered

    boost::asio::io_context main_context_{1};
    std::list<WorkerThread> threads_;
    async::BlockingThread blocking_{"oncegate-store"};
    boost::asio::signal_set signals_;
    telemetry::SpanExporter exporter_;
    async::TaskSet exporting_;
    std::unique_ptr<store::Store> admin_store_;  ///< of the main context
    std::unique_ptr<admin::AdminServer> admin_;
    std::unique_ptr<net::Listener> admin_listener_;
    async::TaskSet admin_tasks_;        ///< beside the admin's connections, whatever runs on the calling thread
    async::TaskSet admin_connections_;  ///< ended last, so that a drain can be watched
    struct Check {
        std::shared_ptr<upstream::Health> health;
        std::shared_ptr<const net::TlsClient> tls;
        std::unique_ptr<async::TaskSet> task;
    };
    std::vector<Check> checks_;

    mutable std::mutex store_trouble_mutex_;
    std::string store_trouble_ = "the store has not been asked yet";
    bool schema_ready_ = false;
};

}  // namespace oncegate::server
