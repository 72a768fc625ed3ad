#pragma once
// Writes the logs and spans of a request.

#include "proxy/downstream.hpp"
#include "proxy/process_context.hpp"

namespace oncegate::proxy {

/// Logs the start of a request on a route with debug logging.
void log_request_start(ProcessContext& process, const http::RequestHead& head, const telemetry::RequestInfo& info);

/// Completes `info` from `client`, writes the access log, and writes spans and the slow and debug logs if they apply.
void log_request_end(ProcessContext& process, const config::Config& config, const Downstream& client,
                     telemetry::RequestInfo& info, std::chrono::steady_clock::time_point start);

}  // namespace oncegate::proxy
