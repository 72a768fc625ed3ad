#pragma once
// Builds the spans of a finished request, following the OpenTelemetry conventions for HTTP and databases. The request
// has a server span, with a child span for each call to the store, an upstream or the authorization service. Spans
// include the method, path, host and user agent, but never the query, key, credentials or body.
//
// The encoding is OTLP/HTTP JSON: the Protobuf JSON mapping, but with hexadecimal IDs and numeric enum values.

#include <chrono>
#include <cstddef>
#include <string>

#include "config/config.hpp"
#include "http/message.hpp"
#include "telemetry/request_info.hpp"

namespace oncegate::telemetry {

/// The data that spans need in addition to RequestInfo.
struct SpanInput {
    const http::RequestHead& head;
    std::string_view scheme;  ///< The client's scheme: "http" or "https".
    const config::Config& config;
    std::chrono::steady_clock::time_point start;
    std::chrono::nanoseconds epoch{};  ///< Unix time of the steady clock's epoch, used to compute span timestamps.
};

/// Returns the current offset that converts a steady clock time to Unix time.
std::chrono::nanoseconds steady_epoch();

/// Returns the number of spans that append_spans() writes for the request.
std::size_t span_count(const RequestInfo& info);

/// Appends the request's spans to the comma-separated list in `out`.
void append_spans(std::string& out, const RequestInfo& info, const SpanInput& input);

/// The resource attributes `service.version` and `service.instance.id`.
struct Resource {
    std::string version;
    std::string instance;
};

/// Returns the body of a POST to /v1/traces for a list of encoded spans.
std::string export_request(std::string_view spans, const Resource& source);

}  // namespace oncegate::telemetry
