#pragma once
// One line a request, with the fields of contract §5: JSON, or text for people. The key itself appears only with
// `log.keys: plain` (R40).

#include <atomic>
#include <cstdint>
#include <string>

#include "config/config.hpp"
#include "telemetry/line_writer.hpp"
#include "telemetry/request_info.hpp"

namespace oncegate::telemetry {

/// Appends one line without its end. `unix_ms`: when the request was over. No I/O, for tests.
void append_json_line(std::string& out, const RequestInfo& report, std::int64_t unix_ms);
void append_text_line(std::string& out, const RequestInfo& report, std::int64_t unix_ms);

/// Any thread. Never holds a request up: see LineWriter.
class AccessLog {
 public:
    /// Throws std::runtime_error when the file cannot be opened.
    explicit AccessLog(const config::Log& options);

    /// The line is written within a tenth of a second.
    void write(const RequestInfo& report);
    /// Returns when all lines are written, and after a second in any case.
    void flush() { lines_.flush(); }

    /// Opens the file anew, for whoever moved it away (log rotation). False when it cannot be: the old one goes on.
    bool reopen();

    /// Lines that could not be written.
    const std::atomic<std::uint64_t>& dropped() const { return lines_.dropped(); }

 private:
    config::Log::Format format_;
    std::string file_;
    LineWriter lines_;
};

}  // namespace oncegate::telemetry
