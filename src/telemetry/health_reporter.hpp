#pragma once
// Reports health changes of upstream servers in the error log and in the `upstream_server_up` gauge.

#include <mutex>
#include <string>
#include <vector>

#include "config/config.hpp"
#include "telemetry/logger.hpp"
#include "telemetry/metrics.hpp"
#include "upstream/health.hpp"

namespace oncegate::telemetry {

/// Reports the health changes of one upstream's servers. The logger and the metrics must outlive it. Thread-safe.
class HealthReporter final : public upstream::HealthObserver {
 public:
    HealthReporter(const config::Upstream& upstream, Metrics& metrics, Logger& log);

    void server_changed(const upstream::Peer& peer, upstream::ServerChange change, std::string_view reason) override;

    /// Removes the upstream's gauges and stops reporting. Called when a reload changes or removes the upstream, so that
    /// requests that still use the old configuration do not publish outdated health changes.
    void detach();

 private:
    std::string upstream_;
    std::vector<base::Endpoint> servers_;
    Metrics& metrics_;
    Logger& log_;
    std::mutex mutex_;  ///< Held while reporting, so that no report is made after detach() returns.
    bool detached_ = false;
};

}  // namespace oncegate::telemetry
