#pragma once
// Where log lines go: a file, or a pipe, terminal or socket that somebody reads, or has stopped reading. Nothing here
// waits for longer than it is told to.

#include <chrono>
#include <cstddef>
#include <string>
#include <string_view>

namespace oncegate::telemetry {

/// Not thread-safe.
class LogSink {
 public:
    /// Appends to the file, which is made with its folder where they are not there. Throws std::runtime_error with the
    /// reason.
    static LogSink of_file(const std::string& path);
    static LogSink standard_output();
    static LogSink standard_error();

    ~LogSink();
    LogSink(LogSink&& other) noexcept;
    LogSink& operator=(LogSink&& other) noexcept;

    enum class End : std::uint8_t {
        whole,
        held_up,  ///< nobody reads
        broken,   ///< the disk is full, the reader is gone: the rest of these bytes is lost
    };
    struct Written {
        std::size_t bytes = 0;
        End end = End::whole;
    };
    /// Waits for a reader for at most `patience` at a time.
    Written write(std::string_view bytes, std::chrono::milliseconds patience);

 private:
    enum class Owned : std::uint8_t { no, yes };
    LogSink(int descriptor, Owned owned);
    bool ready(std::chrono::milliseconds patience) const;

    int descriptor_;
    Owned owned_;
    std::size_t piece_max_;  ///< what a ready descriptor takes without blocking
};

}  // namespace oncegate::telemetry
