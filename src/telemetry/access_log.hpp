#pragma once
// The access log: one line of JSON or text per request.

#include <atomic>
#include <cstdint>
#include <string>

#include "config/config.hpp"
#include "telemetry/async_writer.hpp"
#include "telemetry/request_info.hpp"

namespace oncegate::telemetry {

/// Appends one line without a newline. `unix_ms` is the time at which the request ended.
void append_json_line(std::string& out, const RequestInfo& info, std::int64_t unix_ms);
void append_text_line(std::string& out, const RequestInfo& info, std::int64_t unix_ms);

/// Writes the access log to standard output. Only flush() and the destructor wait for a slow log reader.
/// Thread-safe.
class AccessLog {
 public:
    explicit AccessLog(config::Log options);

    /// Queues a line, unless `log.access` is false.
    void write(const RequestInfo& info);

    void flush() { writer_.flush(); }
    const std::atomic<std::uint64_t>& dropped() const { return writer_.dropped(); }

 private:
    config::Log options_;
    AsyncWriter writer_;
};

}  // namespace oncegate::telemetry
