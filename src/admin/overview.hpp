#pragma once
// The figures of the console's overview page, and the traffic history behind its charts.

#include <array>
#include <boost/circular_buffer.hpp>
#include <chrono>
#include <cstdint>
#include <vector>

#include "admin/api/endpoint.hpp"
#include "async/task.hpp"
#include "telemetry/metrics.hpp"

namespace oncegate::admin {

/// The counters of the process at one moment, summed over all routes.
struct TrafficSample {
    /// The counts of a telemetry::DurationHistogram.
    using Buckets = std::array<std::uint64_t, telemetry::DurationHistogram::bounds.size() + 1>;
    std::int64_t unix_ms = 0;
    std::array<std::uint64_t, base::enum_names<telemetry::Outcome>.size()> outcomes{};
    std::array<std::uint64_t, base::enum_names<telemetry::Outcome>.size()> server_errors{};
    Buckets requests{};
    Buckets claims{};
    Buckets keyed_store{};
    Buckets keyed_upstream{};
    std::uint64_t store_errors = 0;
    std::uint64_t recorded_errors = 0;
    std::uint64_t unrecorded = 0;
    std::uint64_t no_server = 0;  ///< Requests for which a gateway reached no server.
    std::uint64_t delivered = 0;  ///< Successful background deliveries.
};

/// The samples of the last hour, about 600 KiB. Use it only on the admin listener's thread.
class TrafficHistory {
 public:
    static constexpr std::chrono::seconds interval{5};
    /// The maximum number of intervals that samples() describes.
    static constexpr std::size_t points = 60;

    /// Takes the first sample. `metrics` must outlive the history.
    explicit TrafficHistory(const telemetry::Metrics& metrics);

    /// Takes a sample. Call it every `interval`.
    void add_sample();
    /// Returns the latest of every `stride`-th sample, oldest first, followed by the current values. The selection
    /// counts from the first sample, so an interval that has ended is the same in every call.
    std::vector<TrafficSample> samples(std::size_t stride) const;
    std::int64_t started_ms() const { return started_ms_; }

 private:
    const telemetry::Metrics& metrics_;
    boost::circular_buffer<TrafficSample> samples_{std::chrono::hours(1) / interval};
    std::size_t taken_ = 0;
    std::int64_t started_ms_ = 0;
};

/// Returns the traffic and health of this instance, and the record counts of the whole store. Does not query the store,
/// so it also works during an outage.
Task<Response> show_overview(const Request& request);

}  // namespace oncegate::admin
