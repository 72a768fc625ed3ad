#pragma once
// The destination of a log: a file, pipe, terminal or socket.

#include <chrono>
#include <cstddef>
#include <cstdio>
#include <memory>
#include <string>
#include <string_view>

#include "base/result.hpp"

namespace oncegate::telemetry {

/// Writes log lines to a file descriptor, with a timeout. Not thread-safe.
class LogSink {
 public:
    /// Opens a file for appending. Creates the file and its directory if necessary.
    static Result<LogSink, Error> open(const std::string& path);
    /// Writes to a descriptor that the caller owns.
    explicit LogSink(int descriptor);

    /// Writes `lines` and removes the written bytes from the view. Returns early if the reader accepts nothing for
    /// `timeout`. Returns false after a write error, such as a full disk or a closed pipe.
    bool write(std::string_view& lines, std::chrono::milliseconds timeout);
    /// Terminates a partly written line, so that it does not corrupt the next one.
    void end_line(std::chrono::milliseconds timeout);

 private:
    std::unique_ptr<std::FILE, int (*)(std::FILE*)> file_{nullptr, std::fclose};  ///< owns the descriptor after open()
    int descriptor_;
    std::size_t chunk_max_;
    bool mid_line_ = false;
};

}  // namespace oncegate::telemetry
