#pragma once
// Tells the operator when a server of an upstream goes down, comes up, is ejected or returns: in the program's log and
// as a gauge.

#include <mutex>
#include <string>
#include <vector>

#include "config/config.hpp"
#include "telemetry/logger.hpp"
#include "telemetry/metrics.hpp"
#include "upstream/health.hpp"

namespace oncegate::telemetry {

/// A server as log and metrics call it: "payments:9000", "unix:/run/app.sock".
std::string server_name(const base::Endpoint& server);

/// From any thread. Log and metrics must outlive it.
class HealthReporter final : public upstream::HealthObserver {
 public:
    HealthReporter(const config::Upstream& upstream, Metrics& metrics, Logger& log);

    void server_changed(std::size_t server, upstream::ServerChange change, std::string_view reason) override;

    /// Requests of an earlier configuration go on, and what they meet is nobody's news any more: the servers are gone,
    /// or judged anew.
    void detach();

 private:
    std::string upstream_;
    std::vector<std::string> servers_;  ///< as the configuration writes them
    Metrics& metrics_;
    Logger& log_;
    std::mutex mutex_;  ///< held while something is told, so that nothing follows detach()
    bool detached_ = false;
};

}  // namespace oncegate::telemetry
