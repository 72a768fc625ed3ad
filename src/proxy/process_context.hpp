#pragma once
// The state that all threads share and that a reload does not replace.

#include <atomic>

#include "core/record/log_id.hpp"
#include "proxy/filters/preflight_cache.hpp"
#include "telemetry/access_log.hpp"
#include "telemetry/logger.hpp"
#include "telemetry/metrics.hpp"
#include "telemetry/otlp/exporter.hpp"
#include "telemetry/recent_requests.hpp"

namespace oncegate::proxy {

/// The logs, metrics and resource counters of the process. The context outlives all requests and is thread-safe.
struct ProcessContext {
    telemetry::Metrics& metrics;
    telemetry::AccessLog& access_log;
    telemetry::Logger& log;
    const core::LogIdCodec& log_ids;
    std::string pseudonym;  ///< The name of this process in Via fields.
    telemetry::SpanBuffer spans{};
    telemetry::RecentRequests recent{};
    PreflightCache preflights{};
    std::atomic<bool> draining{false};

    // The current usage of the resources that `server.limits` bounds.
    std::atomic<std::uint64_t> requests{0};
    std::atomic<std::uint64_t> connections{0};
    std::atomic<std::uint64_t> spooled_bytes{0};
    std::atomic<std::uint64_t> own_preflights{0};  ///< See send_own_preflight(). The limit is fixed.
    std::atomic<int> excess_connections{0};        ///< Connections over the limit, accepted only to send a 503.
};

}  // namespace oncegate::proxy
