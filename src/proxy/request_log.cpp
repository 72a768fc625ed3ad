#include "proxy/request_log.hpp"

#include <fmt/format.h>
#include <map>

#include "base/clock.hpp"
#include "http/target.hpp"
#include "telemetry/otlp/request_spans.hpp"

namespace oncegate::proxy {

namespace {

double to_milliseconds(std::chrono::nanoseconds time) {
    return std::chrono::duration<double, std::milli>(time).count();
}

std::string describe_request(std::string_view route, const http::RequestHead& head) {
    return fmt::format("route {}: {} {:?}", route.empty() ? "-" : route, head.method,
                       http::split_target(head.target).path);
}

std::string describe_call(std::string_view dependency, const telemetry::Timing& call) {
    auto text = fmt::format("; {}", dependency);
    if (!call.operation.empty()) text += fmt::format(" {}", call.operation);
    if (call.server != nullptr) text += fmt::format(" {}", call.server->authority);
    if (call.status > 0) text += fmt::format(" returned {}", call.status);
    if (!call.error.empty()) text += fmt::format(" failed: {}", call.error);
    return text + fmt::format(", {:.3f} ms", to_milliseconds(call.end - call.start));
}

/// Returns a one-line summary of a request. Omits the key, the query and the body, which may contain secrets.
std::string summarize(const http::RequestHead& head, const telemetry::RequestInfo& info) {
    auto text = fmt::format("{}: {} {} in {:.3f} ms", describe_request(info.route, head), info.status,
                            base::name_of(info.outcome), to_milliseconds(info.total));
    if (info.would_be)
        text += fmt::format("; with mode: enforce, the outcome would have been {}", base::name_of(*info.would_be));
    if (!info.rejection.empty()) text += fmt::format("; detail: {}", info.rejection);
    if (info.attempt > 0) text += fmt::format("; attempt {}", info.attempt);

    std::multimap<std::chrono::steady_clock::time_point, std::string> calls;
    const auto add = [&calls](std::string_view dependency, const telemetry::Timings& timings) {
        for (std::size_t i = 0; i < timings.size(); ++i)
            calls.emplace(timings[i].start, describe_call(dependency, timings[i]));
    };
    add("authorize", info.authorization);
    add("store", info.store);
    add("upstream", info.upstream);
    for (const auto& [start, call] : calls) text += call;

    if (!info.key_hash.empty()) text += fmt::format("; key_hash {}", info.key_hash);
    return text + fmt::format("; trace_id {}", info.tracing.span.trace());
}

}  // namespace

void log_request_start(ProcessContext& process, const http::RequestHead& head, const telemetry::RequestInfo& info) {
    if (!process.log.watches(info.route)) return;
    process.log.detail(fmt::format("{} started; client {}; trace_id {}", describe_request(info.route, head),
                                   info.client, info.tracing.span.trace()));
}

void log_request_end(ProcessContext& process, const config::Config& config, const http::RequestHead& head,
                     const Downstream* client, telemetry::RequestInfo& info) {
    info.method = head.method;
    info.path = http::split_target(head.target).path;
    if (client != nullptr) {
        info.status = client->status();
        info.grpc_status = client->grpc_status();
        info.bytes_in = client->bytes_received();
        info.bytes_out = client->stream().bytes_sent();
    }
    info.total = base::SteadyClock::now() - info.start;
    process.access_log.write(info);

    if (process.log.watches(info.route)) process.log.detail(summarize(head, info));

    if (info.tracing.sampling != telemetry::Tracing::Sampling::sampled) return;
    if (!process.spans.has_capacity()) {
        process.metrics.spans_dropped += span_count(info);
        return;
    }
    thread_local std::string spans;
    spans.clear();
    append_spans(spans, info,
                 {head, client != nullptr ? client->scheme() : "http", config, info.start, telemetry::steady_epoch()});
    process.spans.put(spans, span_count(info));
}

}  // namespace oncegate::proxy
