#include "proxy/request_log.hpp"

#include <algorithm>
#include <vector>

#include "base/text/json_append.hpp"
#include "http/target.hpp"
#include "telemetry/otlp/request_spans.hpp"

namespace oncegate::proxy {

namespace {

void append_duration(std::string& out, std::chrono::nanoseconds duration) {
    base::append_milliseconds(out, duration);
    out.append(" ms");
}

void append_request(std::string& out, std::string_view route, std::string_view method, std::string_view path) {
    out.append("route ").append(route.empty() ? "-" : route).append(": ").append(method).append(" ");
    base::append_quoted(out, path);
}

/// "store claim 0.812 ms", "upstream 127.0.0.1:9000 answered 201, 12.001 ms"
void append_wait(std::string& out, const telemetry::Timing& wait, std::string_view party) {
    out.append("; ").append(party);
    if (!wait.operation.empty()) out.append(" ").append(wait.operation);
    if (wait.server != nullptr) out.append(" ").append(wait.server->authority);
    if (wait.status > 0) {
        out.append(" answered ");
        base::append_digits(out, static_cast<std::uint64_t>(wait.status));
    }
    if (!wait.error.empty()) out.append(" failed: ").append(wait.error);
    out.append(", ");
    append_duration(out, wait.end - wait.start);
}

void append_waits(std::string& out, const telemetry::RequestInfo& report) {
    struct Of {
        const telemetry::Timing* wait;
        std::string_view party;
    };
    std::vector<Of> all;
    const auto add = [&all](const telemetry::Timings& waits, std::string_view party) {
        for (std::size_t i = 0; i < waits.size(); ++i) all.push_back({&waits[i], party});
    };
    add(report.authorization, "authorize");
    add(report.store, "store");
    add(report.upstream, "upstream");
    std::stable_sort(all.begin(), all.end(), [](const Of& a, const Of& b) { return a.wait->start < b.wait->start; });
    for (const auto& [wait, party] : all) append_wait(out, *wait, party);
}

}  // namespace

std::string summarize(const telemetry::RequestInfo& report) {
    std::string out;
    append_request(out, report.route, report.method, report.path);
    out.append(": ");
    base::append_digits(out, static_cast<std::uint64_t>(report.status));
    out.append(" ").append(telemetry::name_of(report.outcome)).append(" in ");
    append_duration(out, report.total);
    if (report.would_be) out.append("; would have been ").append(telemetry::name_of(*report.would_be));
    if (!report.rejection.empty()) out.append("; told: ").append(report.rejection);
    if (report.attempt > 0) {
        out.append("; attempt ");
        base::append_digits(out, report.attempt);
    }
    append_waits(out, report);
    if (!report.key_hash.empty()) out.append("; key_hash ").append(report.key_hash);
    return out.append("; trace_id ").append(report.tracing.span.trace());
}

void note_begin(ProcessContext& shared, const http::RequestHead& head, const telemetry::RequestInfo& report) {
    std::string line;
    append_request(line, report.route, head.method, http::split_target(head.target).path);
    line.append(" begins; client ").append(report.client);
    shared.log.detail(line.append("; trace_id ").append(report.tracing.span.trace()));
}

void note_end(ProcessContext& shared, const config::Config& config, const Downstream& client,
              const telemetry::RequestInfo& report, std::chrono::steady_clock::time_point began) {
    if (shared.log.watches(report.route)) shared.log.detail(summarize(report));
    // A tunnel and its like are open for as long as somebody wants them to be.
    const bool slow = config.log.slow.count() > 0 && report.total >= config.log.slow && report.status != 101;
    if (slow) shared.log.warn_throttled("slow requests", summarize(report));
    if (report.tracing.sampling != telemetry::Tracing::Sampling::sampled) return;
    if (!shared.spans.has_room()) {
        shared.metrics.spans_dropped += telemetry::span_count(report);
        return;
    }
    thread_local std::string spans;
    spans.clear();
    telemetry::append_spans(spans, report,
                            {client.request(), client.scheme(), config, began, telemetry::steady_epoch()});
    shared.spans.put(spans, telemetry::span_count(report));
}

}  // namespace oncegate::proxy
