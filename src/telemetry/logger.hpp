#pragma once
// The program's own log, on standard error. What it is told, it writes; deciding what is worth saying is the caller's.

#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "config/config.hpp"

namespace oncegate::telemetry {

/// What is looked at more closely than the configuration has it, and until when. A default one: nothing.
struct Attention {
    std::optional<config::Log::Level> level;  ///< instead of `log.level`
    std::string route;                        ///< whose requests are told of one by one; empty: none's
    std::chrono::steady_clock::time_point until{};
};

/// Any thread. Lines are written at once; one that nobody makes room for is dropped, and the caller goes on.
class Logger {
 public:
    explicit Logger(const config::Log& options);
    ~Logger();

    void debug(std::string_view message);
    void info(std::string_view message);
    void warning(std::string_view message);
    void error(std::string_view message);

    /// What an operator did, as a JSON object. Written whatever `log.level` is; `"message":"audit"` finds these lines.
    void audit(std::string_view json);

    /// A warning that a busy fault would repeat: at most one a second and topic, and the next one says how many were
    /// left out.
    void limited(std::string_view topic, std::string_view message);

    /// Takes the place of what was attended to before. Ends by itself.
    void attend(Attention attention);
    /// Whatever is attended to now.
    Attention attention();
    /// Whether requests of this route are told of. Cheap while none's are.
    bool watches(std::string_view route);
    /// About such a request: a line of level debug, whatever the level is.
    void detail(std::string_view message);

    /// Lines that were not written.
    const std::atomic<std::uint64_t>& dropped() const;

 private:
    struct Sink;
    std::unique_ptr<Sink> sink_;
};

}  // namespace oncegate::telemetry
