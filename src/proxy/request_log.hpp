#pragma once
// What is told of a request beside metrics and access log, where somebody asked for it: its spans, that it was slow,
// and how a request of a watched route went.

#include <chrono>
#include <string>

#include "config/config.hpp"
#include "proxy/downstream.hpp"
#include "proxy/worker.hpp"
#include "telemetry/request_info.hpp"

namespace oncegate::proxy {

/// One line: the request, what became of it, and what it waited for in turn. Without key, query and content.
std::string summarize(const telemetry::RequestInfo& report);

/// Of a watched route's request: it may be long in ending.
void note_begin(ProcessContext& shared, const http::RequestHead& head, const telemetry::RequestInfo& report);

/// `report` is complete. Costs next to nothing when nobody asked.
void note_end(ProcessContext& shared, const config::Config& config, const Downstream& client,
              const telemetry::RequestInfo& report, std::chrono::steady_clock::time_point began);

}  // namespace oncegate::proxy
