#pragma once
// The families of metrics as the library keeps them, with their names and help texts. For metrics.cpp alone, which says
// when each of them changes.

#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/histogram.h>
#include <prometheus/registry.h>

#include <array>
#include <map>
#include <mutex>

#include "telemetry/metrics.hpp"

namespace oncegate::telemetry {

using prometheus::BuildCounter;
using prometheus::BuildGauge;
using prometheus::BuildHistogram;
using prometheus::Counter;
using prometheus::Family;
using prometheus::Gauge;
using prometheus::Histogram;

inline const Histogram::BucketBoundaries seconds_buckets{0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1,
                                                         0.25,   0.5,   1,      2.5,   5,    10,    30};
inline const Histogram::BucketBoundaries batch_buckets{1, 2, 4, 8, 16, 32, 64, 128};

inline constexpr std::array<const char*, 10> operation_names{
    "claim", "complete", "release", "mark_unknown", "renew", "lookup", "put_chunk", "get_chunk", "reap", "withdraw"};

inline constexpr std::array<const char*, 4> delivery_names{"delivered", "postponed", "dropped", "undelivered"};
inline constexpr std::array<std::string_view, 5> fault_names{"unreachable", "timeout", "overloaded", "refused",
                                                             "unreadable"};

/// Those by outcome appear when first used, unless the route's are shown from the start: most routes never see most
/// outcomes.
class Metrics::Route {
 public:
    std::string name;
    std::array<std::atomic<Counter*>, outcome_names.size()> requests{};
    std::array<std::atomic<Histogram*>, outcome_names.size()> durations{};
    Gauge* in_flight = nullptr;
    Counter* unrecorded = nullptr;
    Counter* expired_key_retries = nullptr;
    Counter* takeovers = nullptr;
    Counter* stale_completions = nullptr;
    Counter* keyless = nullptr;
    Counter* suspected_duplicates = nullptr;
    Counter* overruled_answers = nullptr;
    std::array<Counter*, delivery_names.size()> deliveries{};
    std::array<std::atomic<Counter*>, outcome_names.size()> shadowed{};
};

class Metrics::Upstream {
 public:
    std::string name;
    Histogram* durations = nullptr;
    std::array<Counter*, 4> failures{};
};

/// The metric of this outcome, added when there is none yet. Adding the same labels again gives the same object, so
/// that two threads may both come to that.
template <class Metric, class Add>
Metric& get_or_add(std::array<std::atomic<Metric*>, outcome_names.size()>& known, Outcome outcome, Add add) {
    auto& place = known[static_cast<std::size_t>(outcome)];
    auto* metric = place.load(std::memory_order_acquire);
    if (metric == nullptr) {
        metric = &add();
        place.store(metric, std::memory_order_release);
    }
    return *metric;
}

struct Metrics::Families {
    prometheus::Registry registry;
    Family<Counter>& requests = BuildCounter()
                                    .Name("oncegate_requests_total")
                                    .Help("Requests by route and what became of them")
                                    .Register(registry);
    Family<Histogram>& durations = BuildHistogram()
                                       .Name("oncegate_request_duration_seconds")
                                       .Help("From the request head to the last byte of the answer")
                                       .Register(registry);
    Family<Gauge>& in_flight =
        BuildGauge().Name("oncegate_requests_in_flight").Help("Requests being handled now").Register(registry);
    Family<Counter>& unrecorded = BuildCounter()
                                      .Name("oncegate_unrecorded_total")
                                      .Help("Answers given although they could not be recorded at once")
                                      .Register(registry);
    Family<Counter>& expired_key_retries = BuildCounter()
                                               .Name("oncegate_expired_key_retries_total")
                                               .Help("Keys used again after their ttl")
                                               .Register(registry);
    Family<Counter>& takeovers = BuildCounter()
                                     .Name("oncegate_takeovers_total")
                                     .Help("Attempts that took over a key with an unknown outcome")
                                     .Register(registry);
    Family<Counter>& stale_completions = BuildCounter()
                                             .Name("oncegate_stale_completions_total")
                                             .Help("Completions that came after the key had moved on")
                                             .Register(registry);
    Family<Counter>& keyless = BuildCounter()
                                   .Name("oncegate_keyless_requests_total")
                                   .Help("Requests without a key, forwarded unprotected because none is required")
                                   .Register(registry);
    Family<Counter>& suspected_duplicates = BuildCounter()
                                                .Name("oncegate_suspected_duplicates_total")
                                                .Help("Requests equal to a recent one but for their key")
                                                .Register(registry);
    Family<Counter>& overruled_answers = BuildCounter()
                                             .Name("oncegate_overruled_answers_total")
                                             .Help("Answers of upstreams that had recorded another one themselves")
                                             .Register(registry);
    Family<Counter>& deliveries = BuildCounter()
                                      .Name("oncegate_deliveries_total")
                                      .Help("Requests that the proxy sent by itself, by what became of them")
                                      .Register(registry);
    Family<Counter>& shadowed = BuildCounter()
                                    .Name("oncegate_shadow_total")
                                    .Help("Requests of routes in shadow mode by what they would have got")
                                    .Register(registry);
    Family<Histogram>& upstream_durations = BuildHistogram()
                                                .Name("oncegate_upstream_duration_seconds")
                                                .Help("From taking a connection to the response head")
                                                .Register(registry);
    Family<Histogram>& store_durations = BuildHistogram()
                                             .Name("oncegate_store_duration_seconds")
                                             .Help("One store operation, its wait in the queue included")
                                             .Register(registry);
    Family<Counter>& store_faults =
        BuildCounter().Name("oncegate_store_faults_total").Help("Store operations without a result").Register(registry);
    Family<Gauge>& connections_family =
        BuildGauge().Name("oncegate_connections").Help("Open connections").Register(registry);

    Gauge& client_connections = connections_family.Add({{"side", "client"}});
    Gauge& open_to_upstreams = connections_family.Add({{"side", "upstream"}});

    Histogram& batch_size = BuildHistogram()
                                .Name("oncegate_store_batch_size")
                                .Help("Operations committed together")
                                .Register(registry)
                                .Add({}, batch_buckets);
    Histogram& queue_waits = BuildHistogram()
                                 .Name("oncegate_store_queue_seconds")
                                 .Help("From asking the store to the batch that the operation is in")
                                 .Register(registry)
                                 .Add({}, seconds_buckets);
    Counter& statements = BuildCounter()
                              .Name("oncegate_store_statements_total")
                              .Help("Statements sent to the database")
                              .Register(registry)
                              .Add({});
    Counter& round_trips = BuildCounter()
                               .Name("oncegate_store_round_trips_total")
                               .Help("Answers of the database that were waited for")
                               .Register(registry)
                               .Add({});
    Family<Gauge>& records =
        BuildGauge().Name("oncegate_records").Help("Records by state; completed ones are estimated").Register(registry);
    std::mutex record_gauges;
    std::vector<Gauge*> record_counts;  ///< empty while this instance does not know
    Counter& reaped =
        BuildCounter().Name("oncegate_reaped_total").Help("Expired records removed").Register(registry).Add({});

    Gauge& store_up =
        BuildGauge().Name("oncegate_store_up").Help("1: the store answers; 0: it does not").Register(registry).Add({});
    Gauge& cache_bytes = BuildGauge()
                             .Name("oncegate_cache_bytes")
                             .Help("Memory that remembered records take")
                             .Register(registry)
                             .Add({});
    Gauge& cache_records =
        BuildGauge().Name("oncegate_cache_records").Help("Records that are remembered").Register(registry).Add({});
    Family<Counter>& cache_requests = BuildCounter()
                                          .Name("oncegate_cache_requests_total")
                                          .Help("Keyed requests by whether a remembered record answered them")
                                          .Register(registry);
    Counter& cache_hits = cache_requests.Add({{"result", "hit"}});
    Counter& cache_misses = cache_requests.Add({{"result", "miss"}});
    Counter& cache_stale = cache_requests.Add({{"result", "stale"}});
    Counter& cache_evictions = BuildCounter()
                                   .Name("oncegate_cache_evictions_total")
                                   .Help("Remembered records that made room for others")
                                   .Register(registry)
                                   .Add({});
    std::mutex reading;

    Family<Counter>& upstream_failures = BuildCounter()
                                             .Name("oncegate_upstream_failures_total")
                                             .Help("Connects, requests and answers that failed at an upstream")
                                             .Register(registry);
    Family<Counter>& entrance_failures = BuildCounter()
                                             .Name("oncegate_entrance_failures_total")
                                             .Help("Client connections without a sound TLS handshake or PROXY header")
                                             .Register(registry);
    Family<Gauge>& server_use = BuildGauge()
                                    .Name("oncegate_upstream_server_up")
                                    .Help("1: requests go to this server, 0: it is down or ejected")
                                    .Register(registry);
    Family<Counter>& reloads = BuildCounter()
                                   .Name("oncegate_config_reloads_total")
                                   .Help("Configurations loaded anew, by what became of them")
                                   .Register(registry);
    Family<Counter>& spans = BuildCounter()
                                 .Name("oncegate_spans_total")
                                 .Help("Spans of traced requests, by whether the collector got them")
                                 .Register(registry);
    Family<Counter>& log_lines = BuildCounter()
                                     .Name("oncegate_log_lines_dropped_total")
                                     .Help("Log lines that nobody made room for")
                                     .Register(registry);

    std::mutex names;  ///< guards the two maps; what they hold stays where it is
    std::map<std::string, Route> routes;
    std::map<std::string, Upstream> upstreams;
    Route unmatched;
    std::array<Histogram*, operation_names.size()> operations{};
    std::array<Counter*, 5> faults{};
    std::array<Counter*, 2> reload_results{};
    std::array<Counter*, 2> entrances{};
    std::array<Counter*, 2> span_fates{};
    std::array<Counter*, 2> dropped_lines{};
    std::mutex server_gauges;  ///< guards the map
    std::map<std::pair<std::string, std::string>, Gauge*> servers;

    void prepare(Route& route, const std::string& name) {
        route.name = name;
        route.in_flight = &in_flight.Add({{"route", name}});
        route.unrecorded = &unrecorded.Add({{"route", name}});
        route.expired_key_retries = &expired_key_retries.Add({{"route", name}});
        route.takeovers = &takeovers.Add({{"route", name}});
        route.stale_completions = &stale_completions.Add({{"route", name}});
        route.keyless = &keyless.Add({{"route", name}});
        route.suspected_duplicates = &suspected_duplicates.Add({{"route", name}});
        route.overruled_answers = &overruled_answers.Add({{"route", name}});
        for (std::size_t i = 0; i < delivery_names.size(); ++i)
            route.deliveries[i] = &deliveries.Add({{"route", name}, {"result", delivery_names[i]}});
    }

    Counter& requests_of(Route& route, Outcome outcome) {
        return get_or_add(route.requests, outcome, [&]() -> Counter& {
            return requests.Add({{"route", route.name}, {"outcome", std::string(name_of(outcome))}});
        });
    }
    Histogram& durations_of(Route& route, Outcome outcome) {
        return get_or_add(route.durations, outcome, [&]() -> Histogram& {
            return durations.Add({{"route", route.name}, {"outcome", std::string(name_of(outcome))}}, seconds_buckets);
        });
    }
    Counter& shadowed_of(Route& route, Outcome would_be) {
        return get_or_add(route.shadowed, would_be, [&]() -> Counter& {
            return shadowed.Add({{"route", route.name}, {"would_be", std::string(name_of(would_be))}});
        });
    }
};

}  // namespace oncegate::telemetry
