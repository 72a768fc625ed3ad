#pragma once
// The spans of one request, made of its report once it is over, by OpenTelemetry's conventions for HTTP and databases:
// one for the request, and below it one for each wait for the store, an upstream and the authorisation service. Of what
// clients send they hold method, path, host and agent; never a query, key, credential or body.

#include <chrono>
#include <cstddef>
#include <string>

#include "config/config.hpp"
#include "http/message.hpp"
#include "telemetry/request_info.hpp"

namespace oncegate::telemetry {

/// What a report does not say of its request.
struct SpanInput {
    const http::RequestHead& head;
    std::string_view scheme;  ///< by which the client came: http or https
    const config::Config& config;
    std::chrono::steady_clock::time_point start;
    std::chrono::nanoseconds epoch{};  ///< from 1970 to the zero of the steady clock
};

/// The zero of the steady clock as of now.
std::chrono::nanoseconds steady_epoch();

std::size_t span_count(const RequestInfo& info);

/// Appends them to a text of spans (SpanEncoder).
void append_spans(std::string& out, const RequestInfo& info, const SpanInput& input);

}  // namespace oncegate::telemetry
