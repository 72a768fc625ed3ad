#include "telemetry/metrics.hpp"

#include <prometheus/text_serializer.h>

#include "telemetry/metric_families.hpp"

namespace oncegate::telemetry {

namespace {

double in_seconds(std::chrono::nanoseconds duration) { return std::chrono::duration<double>(duration).count(); }

/// Under a lock of all who raise it.
void raise(Counter& counter, std::uint64_t to) { counter.Increment(static_cast<double>(to) - counter.Value()); }

}  // namespace

std::string_view name_of(store::StoreError::Kind kind) { return fault_names[static_cast<std::size_t>(kind)]; }

Metrics::Metrics(std::string_view version) : families_(std::make_unique<Families>()) {
    auto& f = *families_;
    f.prepare(f.unmatched, "");
    f.entrances = {&f.entrance_failures.Add({{"kind", "tls"}}), &f.entrance_failures.Add({{"kind", "proxy_header"}})};
    f.reload_results = {&f.reloads.Add({{"result", "taken"}}), &f.reloads.Add({{"result", "refused"}})};
    for (std::size_t i = 0; i < operation_names.size(); ++i) {
        f.operations[i] = &f.store_durations.Add({{"operation", operation_names[i]}}, seconds_buckets);
    }
    for (std::size_t i = 0; i < fault_names.size(); ++i) {
        f.faults[i] = &f.store_faults.Add({{"kind", std::string(fault_names[i])}});
    }
    f.span_fates = {&f.spans.Add({{"result", "sent"}}), &f.spans.Add({{"result", "dropped"}})};
    f.dropped_lines = {&f.log_lines.Add({{"log", "access"}}), &f.log_lines.Add({{"log", "program"}})};
    BuildGauge()
        .Name("oncegate_build_info")
        .Help("Always 1; the labels say which build runs")
        .Register(f.registry)
        .Add({{"version", std::string(version)}})
        .Set(1);
}

Metrics::~Metrics() = default;

Metrics::Route& Metrics::route(const std::string& name) {
    const std::lock_guard lock(families_->names);
    const auto [entry, is_new] = families_->routes.try_emplace(name);
    if (is_new) families_->prepare(entry->second, name);
    return entry->second;
}

Metrics::Upstream& Metrics::upstream(const std::string& name) {
    const std::lock_guard lock(families_->names);
    const auto [entry, is_new] = families_->upstreams.try_emplace(name);
    if (is_new) {
        entry->second.name = name;
        constexpr std::array<const char*, 4> kinds{"connect", "broken", "timeout", "malformed"};
        for (std::size_t i = 0; i < kinds.size(); ++i) {
            entry->second.failures[i] = &families_->upstream_failures.Add({{"upstream", name}, {"kind", kinds[i]}});
        }
        entry->second.durations = &families_->upstream_durations.Add({{"upstream", name}}, seconds_buckets);
    }
    return entry->second;
}

Metrics::Route& Metrics::unmatched() { return families_->unmatched; }

void Metrics::show_outcomes(Route& route) {
    for (std::size_t i = 0; i < outcome_names.size(); ++i) families_->requests_of(route, static_cast<Outcome>(i));
}

void Metrics::show_shadowed(Route& route) {
    for (std::size_t i = 0; i < outcome_names.size(); ++i) families_->shadowed_of(route, static_cast<Outcome>(i));
}

void Metrics::request_done(Route& route, Outcome outcome, std::chrono::nanoseconds duration) {
    families_->requests_of(route, outcome).Increment();
    families_->durations_of(route, outcome).Observe(in_seconds(duration));
}

void Metrics::request_began(Route& route) { route.in_flight->Increment(); }
void Metrics::request_ended(Route& route) { route.in_flight->Decrement(); }

void Metrics::upstream_answered(Upstream& upstream, std::chrono::nanoseconds duration) {
    upstream.durations->Observe(in_seconds(duration));
}

void Metrics::unrecorded(Route& route) { route.unrecorded->Increment(); }
void Metrics::expired_key_retry(Route& route) { route.expired_key_retries->Increment(); }
void Metrics::takeover(Route& route) { route.takeovers->Increment(); }
void Metrics::stale_completion(Route& route) { route.stale_completions->Increment(); }
void Metrics::keyless(Route& route) { route.keyless->Increment(); }
void Metrics::suspected_duplicate(Route& route) { route.suspected_duplicates->Increment(); }
void Metrics::overruled_answer(Route& route) { route.overruled_answers->Increment(); }

void Metrics::delivery_done(Route& route, Delivery result) {
    route.deliveries[static_cast<std::size_t>(result)]->Increment();
}

std::string_view name_of(Metrics::Delivery result) { return delivery_names[static_cast<std::size_t>(result)]; }

void Metrics::shadowed(Route& route, Outcome would_be) { families_->shadowed_of(route, would_be).Increment(); }

void Metrics::server_use(const std::string& upstream, const std::string& server, ServerUse use) {
    const std::lock_guard lock(families_->server_gauges);
    auto*& gauge = families_->servers[{upstream, server}];
    if (gauge == nullptr) gauge = &families_->server_use.Add({{"upstream", upstream}, {"server", server}});
    gauge->Set(use == ServerUse::used ? 1 : 0);
}

void Metrics::forget_server(const std::string& upstream, const std::string& server) {
    const std::lock_guard lock(families_->server_gauges);
    const auto known = families_->servers.extract({upstream, server});
    if (known) families_->server_use.Remove(known.mapped());
}

void Metrics::upstream_failed(Upstream& upstream, Failure kind) {
    upstream.failures[static_cast<std::size_t>(kind)]->Increment();
}

void Metrics::entrance_failed(Entrance what) { families_->entrances[static_cast<std::size_t>(what)]->Increment(); }

void Metrics::reloaded(Reload result) { families_->reload_results[static_cast<std::size_t>(result)]->Increment(); }

void Metrics::spans(Spans fate, std::size_t count) {
    families_->span_fates[static_cast<std::size_t>(fate)]->Increment(static_cast<double>(count));
}

void Metrics::reaped(std::size_t records) { families_->reaped.Increment(static_cast<double>(records)); }

void Metrics::store_answers(bool answers) { families_->store_up.Set(answers ? 1 : 0); }

void Metrics::client_connections(int change) { families_->client_connections.Increment(change); }

void Metrics::operation_done(std::string_view operation, std::chrono::nanoseconds queued_and_run) {
    for (std::size_t i = 0; i < operation_names.size(); ++i) {
        if (operation == operation_names[i]) families_->operations[i]->Observe(in_seconds(queued_and_run));
    }
}

void Metrics::operation_waited(std::chrono::nanoseconds queued) { families_->queue_waits.Observe(in_seconds(queued)); }

void Metrics::batch_done(std::size_t operations, const store::BackendWork& work) {
    families_->batch_size.Observe(static_cast<double>(operations));
    families_->statements.Increment(static_cast<double>(work.statements));
    families_->round_trips.Increment(static_cast<double>(work.round_trips));
}

void Metrics::records(const std::optional<store::RecordCounts>& census) {
    auto& f = *families_;
    const std::lock_guard lock(f.record_gauges);
    if (!census) {
        for (auto* gauge : f.record_counts) f.records.Remove(gauge);
        f.record_counts.clear();
        return;
    }
    if (f.record_counts.empty())
        for (const char* state : {"in_flight", "unknown", "completed", "not_replayable", "tombstone"})
            f.record_counts.push_back(&f.records.Add({{"state", state}}));
    const std::array counts = {census->in_flight, census->unknown, census->completed, census->not_replayable,
                               census->tombstones};
    for (std::size_t i = 0; i < counts.size(); ++i) f.record_counts[i]->Set(static_cast<double>(counts[i]));
}

void Metrics::fault(const store::StoreError& fault) {
    families_->faults[static_cast<std::size_t>(fault.kind)]->Increment();
}

void Metrics::read_dropped_lines() const {
    const std::lock_guard lock(families_->reading);
    for (std::size_t i = 0; i < dropped_lines_.size(); ++i) {
        if (dropped_lines_[i] != nullptr) raise(*families_->dropped_lines[i], *dropped_lines_[i]);
    }
}

/// The cache counts by itself, so that a hit touches nothing that all threads share.
void Metrics::read_cache() const {
    const auto* cache = cache_.load();
    if (cache == nullptr) return;
    auto& f = *families_;
    const std::lock_guard lock(f.reading);
    const auto counts = cache->counts();
    f.cache_bytes.Set(static_cast<double>(counts.bytes));
    f.cache_records.Set(static_cast<double>(counts.records));
    raise(f.cache_hits, counts.hits);
    raise(f.cache_misses, counts.misses);
    raise(f.cache_stale, counts.stale);
    raise(f.cache_evictions, counts.evictions);
}

std::string Metrics::text() const {
    read_cache();
    read_dropped_lines();
    families_->open_to_upstreams.Set(upstream_connections_.load(std::memory_order_relaxed));
    return prometheus::TextSerializer().Serialize(families_->registry.Collect());
}

}  // namespace oncegate::telemetry
