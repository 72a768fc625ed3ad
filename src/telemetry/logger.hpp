#pragma once
// The error log, which is written to standard error.

#include <atomic>
#include <chrono>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "config/config.hpp"
#include "telemetry/async_writer.hpp"

namespace oncegate::telemetry {

/// A temporary change of the log settings. The default value changes nothing.
struct LogOverride {
    std::optional<config::Log::Level> level;  ///< Replaces `log.level`.
    std::string route;                        ///< The route whose requests are logged in detail, or empty.
    std::chrono::steady_clock::time_point until{};
};

/// Formats and writes error log messages. Only flush() and the destructor wait for a slow log reader. Thread-safe.
class Logger {
 public:
    explicit Logger(const config::Log& options);

    void info(std::string_view message) { log(Level::info, message); }
    void warning(std::string_view message) { log(Level::warning, message); }
    /// Logs a warning with the JSON object `json`, which is the member `name` of a line in the JSON format.
    void warning(std::string_view message, std::string_view name, std::string_view json) {
        log(Level::warning, message, name, json);
    }
    void error(std::string_view message) { log(Level::error, message); }
    /// Logs at most one warning per second for each topic. The next warning reports how many were suppressed.
    void warn_throttled(std::string_view topic, std::string_view message);
    /// Logs an operator's action, given as a JSON object, regardless of the log level. If the log output is blocked,
    /// ordinary lines are dropped before audit lines are.
    void audit(std::string_view json);
    /// Logs a debug message regardless of the log level. Use it for routes for which watches() returns true.
    void detail(std::string_view message);

    /// Applies a temporary change of the log settings, replacing any earlier one.
    void set_override(LogOverride next);
    /// Returns the temporary log settings that are in effect, or an empty LogOverride if there are none.
    LogOverride current_override();
    /// Returns true if the override enables debug logging for `route`. Takes no lock when there is no override.
    bool watches(std::string_view route) { return overridden_ && !route.empty() && current_override().route == route; }

    void flush() { writer_.flush(); }
    const std::atomic<std::uint64_t>& dropped() const { return writer_.dropped(); }

 private:
    using Level = config::Log::Level;
    struct Topic {
        std::chrono::steady_clock::time_point last{};
        std::size_t suppressed = 0;
    };
    void log(Level level, std::string_view message, std::string_view name = {}, std::string_view json = {});
    std::string format_line(Level level, std::string_view message, std::string_view name = {},
                            std::string_view json = {}) const;

    bool json_;
    Level level_;
    std::atomic<bool> overridden_ = false;
    std::mutex mutex_;  ///< Guards the next two members.
    std::map<std::string, Topic> topics_;
    LogOverride override_;
    AsyncWriter writer_;
};

}  // namespace oncegate::telemetry
