#pragma once
// Every metric of contract §5 that exists, registered once and found by plain calls. One object for the process; all
// calls from any thread.

#include <array>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "store/batcher.hpp"
#include "store/cache/response_cache.hpp"
#include "telemetry/request_info.hpp"

namespace oncegate::telemetry {

/// The `kind` of store operations without a result.
std::string_view name_of(store::StoreError::Kind kind);

class Metrics final : public store::StoreObserver {
 public:
    explicit Metrics(std::string_view version);
    ~Metrics() override;

    /// What is counted of one route, or of one upstream. A name keeps its counts when the configuration is loaded anew.
    /// Valid for as long as the metrics are.
    class Route;
    class Upstream;
    Route& route(const std::string& name);
    /// Shows the route's requests by outcome from 0 on: Prometheus sees no increase where a series begins with 1, and
    /// the first unknown outcome is what an alert waits for.
    void show_outcomes(Route& route);
    /// The same for what requests of a route in shadow mode would have got.
    void show_shadowed(Route& route);
    Upstream& upstream(const std::string& name);
    /// Of requests that no route matched.
    Route& unmatched();

    void request_done(Route& route, Outcome outcome, std::chrono::nanoseconds duration);
    static void request_began(Route& route);
    static void request_ended(Route& route);
    static void upstream_answered(Upstream& upstream, std::chrono::nanoseconds duration);
    static void unrecorded(Route& route);
    static void expired_key_retry(Route& route);
    static void takeover(Route& route);
    static void stale_completion(Route& route);
    static void keyless(Route& route);
    static void suspected_duplicate(Route& route);
    /// The upstream had recorded another answer than it gave.
    static void overruled_answer(Route& route);

    /// What became of one attempt at sending a request without its client.
    enum class Delivery : std::uint8_t {
        delivered,
        postponed,    ///< it is sent again
        dropped,      ///< a newer message about the same thing had come through
        undelivered,  ///< given up
    };
    static void delivery_done(Route& route, Delivery result);

    /// In shadow mode: what the request would have got.
    void shadowed(Route& route, Outcome would_be);
    void reaped(std::size_t records);
    /// Whether the store answered when it was last looked at. Nobody need send a request for that to be known.
    void store_answers(bool answers);
    /// How many records there are, or that this instance does not know (any more).
    void records(const std::optional<store::RecordCounts>& census);

    /// What an upstream did wrong, or what kept a connection to it from coming about.
    enum class Failure : std::uint8_t { connect, broken, timeout, malformed };
    static void upstream_failed(Upstream& upstream, Failure kind);

    /// What a connection must bring before HTTP, and did not.
    enum class Entrance : std::uint8_t { tls, proxy_header };
    void entrance_failed(Entrance what);

    enum class ServerUse : std::uint8_t { left_out, used };
    /// Whether requests go to this server of an upstream.
    void server_use(const std::string& upstream, const std::string& server, ServerUse use);
    /// The server is in no configuration any more.
    void forget_server(const std::string& upstream, const std::string& server);

    enum class Reload : std::uint8_t { taken, refused };
    /// A configuration was loaded anew, or could not be.
    void reloaded(Reload result);

    enum class Spans : std::uint8_t { sent, dropped };
    void spans(Spans fate, std::size_t count);

    void client_connections(int change);
    /// Whose counts are shown from now on; read when the text is made. Outlives the metrics' last text().
    void show(const store::ResponseCache& cache) { cache_ = &cache; }

    /// Counts of log lines that were not written, shown from now on like the cache's.
    void show_dropped(const std::atomic<std::uint64_t>& access_lines, const std::atomic<std::uint64_t>& program_lines) {
        dropped_lines_ = {&access_lines, &program_lines};
    }

    /// Counts the open connections to upstreams; read when the text is made.
    std::atomic<int>& upstream_connections() { return upstream_connections_; }

    void operation_done(std::string_view operation, std::chrono::nanoseconds queued_and_run) override;
    void operation_waited(std::chrono::nanoseconds queued) override;
    void batch_done(std::size_t operations, const store::BackendWork& work) override;
    void fault(const store::StoreError& fault) override;

    /// Prometheus text format, whole.
    std::string text() const;

 private:
    struct Families;
    void read_cache() const;
    void read_dropped_lines() const;

    std::unique_ptr<Families> families_;
    std::array<const std::atomic<std::uint64_t>*, 2> dropped_lines_{};
    std::atomic<const store::ResponseCache*> cache_ = nullptr;
    std::atomic<int> upstream_connections_{0};
};

/// "delivered", "postponed", "dropped", "undelivered".
std::string_view name_of(Metrics::Delivery result);

}  // namespace oncegate::telemetry
