#pragma once
// The health of an upstream's servers, based on active checks (upstream/health_checker) and on request failures. The
// pools of all threads share one Health object per upstream. This module does no I/O.

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string_view>
#include <vector>

#include "base/endpoint.hpp"

namespace oncegate::upstream {

enum class ServerChange : std::uint8_t {
    went_down,  ///< Active health checks marked the server down.
    came_up,    ///< Active health checks marked the server up.
    ejected,    ///< The server reached the limit of consecutive request failures.
    returned,   ///< An ejected server responded to a request.
};

/// Receives changes in server health, for logs and metrics. While active health checks have a server marked down, no
/// change other than `came_up` is reported for it. `came_up` also ends any ejection caused by failed requests.
class HealthObserver {
 public:
    virtual ~HealthObserver() = default;
    /// Reports a change of the server at index `server` in the configuration. Calls are serialized but can come from
    /// any thread. The function must not block or call back into Health.
    virtual void server_changed(std::size_t server, ServerChange change, std::string_view reason) = 0;
};

/// Tracks which servers of an upstream can receive requests. Thread-safe. For a healthy server, the calls on the
/// request path take no lock and need only relaxed atomic loads.
class Health {
 public:
    using clock = std::chrono::steady_clock;
    enum class Status : std::uint8_t { up, down };

    /// All servers are initially healthy. `observer` may be null.
    Health(std::size_t servers, base::Ejection ejection, std::unique_ptr<HealthObserver> observer = nullptr);

    /// Returns true if the server is neither marked down nor ejected (temporarily excluded after failed requests). When
    /// an ejection expires, the server is usable until admit() lets one trial request through to test it.
    bool usable(std::size_t server, clock::time_point now) const;

    /// Like usable(), but for a caller that is about to send a request. After an ejection expires, only one trial
    /// request is admitted. If its result is not reported within `Ejection::time`, another trial is admitted.
    bool admit(std::size_t server, clock::time_point now);

    /// Records that the server sent a response head with any status. Resets the failure count and ends any ejection.
    void report_success(std::size_t server);

    /// Records a connect error, TLS error, disconnect or timeout before the response head. After `Ejection::failures`
    /// consecutive failures, the server is ejected for `Ejection::time`. Each failed trial request doubles that time,
    /// up to a factor of 10. If an upstream has only one server, that server is never ejected.
    void report_failure(std::size_t server, clock::time_point now);

    /// Records the status that active health checks have determined.
    void set_status(std::size_t server, Status status, std::string_view reason);
    Status status(std::size_t server) const;

    /// Returns how often the server was marked down or ejected. Pools close their idle connections when this changes.
    std::uint64_t down_count(std::size_t server) const;
    /// Returns the sum of the down counts of all servers.
    std::uint64_t down_count() const { return down_count_.load(std::memory_order_acquire); }

    /// Returns the number of requests that all threads have in progress on the server.
    std::atomic<int>& active_requests(std::size_t server) { return servers_[server].active_requests; }
    std::size_t servers() const { return servers_.size(); }

 private:
    struct Server {
        std::atomic<int> active_requests = 0;
        std::atomic<bool> down = false;
        std::atomic<clock::rep> ejected_until = 0;  ///< The end of the ejection, or 0 if the server is not ejected.
        std::atomic<unsigned> failures = 0;         ///< Consecutive failures.
        std::atomic<std::uint64_t> down_count = 0;
        bool half_open = false;  ///< A trial request has been admitted. Guarded by `mutex_`.
        unsigned ejections = 0;  ///< Ejections since the last response. Guarded by `mutex_`.
    };
    void count_outage(Server& server);
    void notify(const Server& server, ServerChange change, std::string_view reason);

    std::vector<Server> servers_;
    base::Ejection ejection_;
    std::unique_ptr<HealthObserver> observer_;
    std::mutex mutex_;  ///< Serializes all health changes.
    std::atomic<std::uint64_t> down_count_ = 0;
};

}  // namespace oncegate::upstream
