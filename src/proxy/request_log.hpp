#pragma once
// Writes the logs and spans of a request.

#include "proxy/downstream.hpp"
#include "proxy/process_context.hpp"

namespace oncegate::proxy {

/// Logs the start of a request on a route with debug logging.
void log_request_start(ProcessContext& process, const http::RequestHead& head, const telemetry::RequestInfo& info);

/// Writes the access log line of the request `head`. Where enabled, also emits the request's trace spans, a
/// slow-request warning and a debug summary. The status and the byte counts come from `client`, or from `info` if it is
/// null.
void log_request_end(ProcessContext& process, const config::Config& config, const http::RequestHead& head,
                     const Downstream* client, telemetry::RequestInfo& info);

}  // namespace oncegate::proxy
