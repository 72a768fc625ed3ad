#pragma once
// What one io_context offers its exchanges: its store, configuration and background tasks, and the few things that all
// threads share. Everything here outlives every exchange of the worker.

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "async/task.hpp"
#include "async/task_set.hpp"
#include "core/record/log_id.hpp"
#include "idempotency/delivery/scheduler.hpp"
#include "idempotency/duplicate_detector.hpp"
#include "idempotency/finalizer.hpp"
#include "idempotency/lease_renewer.hpp"
#include "idempotency/single_flight.hpp"
#include "proxy/config_snapshot.hpp"
#include "store/store.hpp"
#include "telemetry/access_log.hpp"
#include "telemetry/logger.hpp"
#include "telemetry/metrics.hpp"
#include "telemetry/otlp/span_buffer.hpp"
#include "telemetry/recent_requests.hpp"

namespace oncegate::proxy {

/// Shared by all threads; safe from any. What a reload does not touch.
struct ProcessContext {
    idempotency::SingleFlight& in_flight;
    telemetry::Metrics& metrics;
    telemetry::AccessLog& access_log;
    telemetry::Logger& log;
    const core::LogIdCodec& log_names;  ///< names keys and fingerprints in the access log (R40)
    std::string pseudonym;              ///< our name in Via (R122)
    idempotency::DuplicateDetector suspects{};
    telemetry::SpanBuffer spans{};  ///< of traced requests, for whoever sends them on
    telemetry::RecentRequests recent{};
    std::atomic<std::size_t> requests{0};     ///< being handled now
    std::atomic<std::size_t> connections{0};  ///< of clients, admitted and open now
    std::atomic<std::size_t> refusals{0};     ///< connections that are being turned away
    std::atomic<bool> draining{false};        ///< answers end their connections from now on
};

/// Not thread-safe: used on its own thread only.
struct Worker {
    /// `place`: which share of the limits of an upstream is this worker's.
    Worker(Executor its_executor, ProcessContext& all, std::shared_ptr<const ConfigSnapshot> first,
           std::unique_ptr<store::Store> its_store, Place its_place);
    Worker(const Worker&) = delete;
    Worker& operator=(const Worker&) = delete;

    /// Requests that begin from now on are under this configuration.
    void adopt(std::shared_ptr<const ConfigSnapshot> next);

    Executor executor;
    ProcessContext& shared;
    Place place;
    std::unique_ptr<store::Store> store;
    std::shared_ptr<WorkerConfig> generation;  ///< the present one; requests keep theirs
    async::TaskSet tasks;                      ///< what must outlive a client: sessions, settlements, deliveries
    idempotency::LeaseRenewer leases;
    idempotency::Finalizer settler;
    idempotency::DeliveryScheduler deliverer;
};

}  // namespace oncegate::proxy
