#pragma once
// Takes lines from everybody and writes them on a thread of its own, many at a time: a system call for each would cost
// more than the line itself. Whoever writes is never held up; when nobody reads what is written, lines are dropped.

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>

#include "telemetry/log_sink.hpp"

namespace oncegate::telemetry {

/// Any thread.
class LineWriter {
 public:
    /// What may wait to be written; a line beyond that is dropped.
    static constexpr std::size_t waiting_bytes_max = 4U << 20;

    explicit LineWriter(LogSink output);
    /// Writes what is there, like flush().
    ~LineWriter();
    LineWriter(const LineWriter&) = delete;
    LineWriter& operator=(const LineWriter&) = delete;

    /// `line` has its end. It is written within a tenth of a second, or as soon as there are many.
    void write(std::string_view line);

    /// Returns when everything is written; after a second in any case.
    void flush();

    /// What comes from now on goes there.
    void turn_to(LogSink output);

    /// Lines that were not written, and will not be.
    const std::atomic<std::uint64_t>& dropped() const { return dropped_; }

 private:
    void run();
    /// Writes `block`; waits for a reader for as long as the program runs, and a moment more.
    void write_block(std::string_view block);
    void drop(std::string_view lines);

    std::mutex mutex_;  ///< guards the next five
    std::string waiting_;
    std::optional<LogSink> next_;
    bool hurry_ = false;  ///< somebody waits for what is there to be written
    bool ending_ = false;
    bool writing_ = false;
    std::condition_variable came_;
    std::condition_variable written_;
    std::atomic<bool> give_up_ = false;
    std::atomic<std::uint64_t> dropped_ = 0;
    LogSink output_;  ///< of the thread, like the next
    bool in_a_line_ = false;
    std::thread thread_;
};

}  // namespace oncegate::telemetry
