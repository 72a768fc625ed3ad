#pragma once
// Writes log lines through an asynchronous spdlog logger, so that a slow log reader cannot block requests.
//
// spdlog limits its queue by message count and wakes its thread for each message. This class also limits the queued
// bytes and combines many lines into one message.

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>

namespace spdlog {
class logger;
namespace details {
class thread_pool;
}
}  // namespace spdlog

namespace oncegate::telemetry {

/// Writes log lines to a file descriptor, with a timeout. Not thread-safe.
class LogSink {
 public:
    /// Writes to a descriptor that the caller owns.
    explicit LogSink(int descriptor);

    /// Writes `lines` and removes the written bytes from the view. Returns early if the reader accepts nothing for
    /// `timeout`. Returns false after a write error, such as a full disk or a closed pipe.
    bool write(std::string_view& lines, std::chrono::milliseconds timeout);
    /// Terminates a partly written line, so that it does not corrupt the next one.
    void end_line(std::chrono::milliseconds timeout);

 private:
    int descriptor_;
    std::size_t max_chunk_;
    bool mid_line_ = false;
};

/// Queues log lines and writes them to a LogSink on a background thread. Thread-safe.
class AsyncWriter {
 public:
    /// Lines are dropped while this many bytes are waiting to be written.
    static constexpr std::size_t max_pending_bytes = 4U << 20;

    enum class Priority : std::uint8_t {
        batched,    ///< Queued with other lines within 100 ms.
        immediate,  ///< Queued immediately.
        /// Written on the calling thread if that is possible without blocking. Otherwise the line is queued, and is
        /// dropped only if the queue would exceed twice `max_pending_bytes`.
        critical,
    };

    explicit AsyncWriter(LogSink sink);
    /// Waits up to one second for queued lines to be written, and drops the rest if the output is still blocked.
    ~AsyncWriter();

    /// Writes a line, which must end in a newline. Never waits for a slow log reader.
    void write(std::string_view line, Priority priority = Priority::batched);
    /// Blocks until all lines are written, for at most one second.
    void flush();
    /// Returns the number of lines that were lost.
    const std::atomic<std::uint64_t>& dropped() const { return dropped_; }

 private:
    class Output;
    /// Passes `block_` to spdlog unless its queue is full. The caller holds `mutex_`.
    void submit();

    std::atomic<std::uint64_t> dropped_ = 0;
    std::atomic<bool> stopping_ = false;
    std::condition_variable drained_;
    std::mutex mutex_;  ///< Guards the next three members; never held during I/O.
    std::string block_;
    std::size_t pending_bytes_ = 0;  ///< Unwritten bytes in `block_` and in spdlog's queue.
    std::size_t queued_blocks_ = 0;
    std::shared_ptr<Output> output_;
    std::shared_ptr<spdlog::logger> logger_;
    std::shared_ptr<spdlog::details::thread_pool> pool_;
    std::jthread timer_;  ///< Submits `block_` periodically; spdlog 1.10 cannot flush more than once a second.
};

}  // namespace oncegate::telemetry
