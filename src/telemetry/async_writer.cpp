#include "telemetry/async_writer.hpp"

#include <poll.h>
#include <pthread.h>
#include <spdlog/async.h>
#include <spdlog/sinks/base_sink.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <climits>

namespace oncegate::telemetry {

// The descriptor stays in blocking mode, because the parent process may share it. Except for regular files, writes are
// therefore limited to PIPE_BUF bytes, which a writable pipe accepts without blocking.
LogSink::LogSink(int descriptor) : descriptor_(descriptor), max_chunk_(PIPE_BUF) {
    struct stat status{};
    if (::fstat(descriptor, &status) == 0 && S_ISREG(status.st_mode)) max_chunk_ = std::string_view::npos;
}

bool LogSink::write(std::string_view& lines, std::chrono::milliseconds timeout) {
    pollfd writable{descriptor_, POLLOUT, 0};
    while (!lines.empty() && ::poll(&writable, 1, static_cast<int>(timeout.count())) > 0) {
        auto chunk = lines.substr(0, max_chunk_);
        // The access log and the error log may share one pipe. Writing whole lines keeps their output from mixing.
        if (const auto end = chunk.rfind('\n'); end != std::string_view::npos) chunk = chunk.substr(0, end + 1);
        const auto written = ::write(descriptor_, chunk.data(), chunk.size());
        if (written > 0) {
            mid_line_ = lines[static_cast<std::size_t>(written) - 1] != '\n';
            lines.remove_prefix(static_cast<std::size_t>(written));
        } else if (errno != EINTR && errno != EAGAIN) {
            return false;
        }
    }
    return true;
}

void LogSink::end_line(std::chrono::milliseconds timeout) {
    std::string_view newline = "\n";
    if (mid_line_) write(newline, timeout);
}

constexpr std::chrono::milliseconds flush_interval{100};
constexpr std::size_t block_bytes = 64U << 10;
constexpr std::size_t max_queued_blocks = 256;

/// Adapts a LogSink to spdlog.
class AsyncWriter::Output final : public spdlog::sinks::base_sink<std::mutex> {
 public:
    Output(AsyncWriter& writer, LogSink target) : writer_(writer), sink_(target) {}

    /// Writes on the calling thread without waiting. Returns whether the whole line was written.
    bool try_write(std::string_view line) {
        const std::unique_lock lock(mutex_, std::try_to_lock);
        if (!lock) return false;
        sink_.end_line({});
        return sink_.write(line, {}) && line.empty();
    }

 private:
    void sink_it_(const spdlog::details::log_msg& message) override {
        std::string_view lines(message.payload.data(), message.payload.size());
        if (!writer_.stopping_) sink_.end_line(flush_interval);
        for (bool retry = true; retry && !lines.empty();) {
            const bool stopping = writer_.stopping_;
            retry = sink_.write(lines, stopping ? std::chrono::milliseconds(0) : flush_interval) && !stopping;
        }
        writer_.dropped_ += static_cast<std::uint64_t>(std::ranges::count(lines, '\n'));
        const std::lock_guard lock(writer_.mutex_);
        writer_.pending_bytes_ -= message.payload.size();
        --writer_.queued_blocks_;
        writer_.drained_.notify_all();
    }
    void flush_() override {}

    AsyncWriter& writer_;
    LogSink sink_;
};

AsyncWriter::AsyncWriter(LogSink sink)
    : pool_(std::make_shared<spdlog::details::thread_pool>(
          max_queued_blocks, 1U, [] { pthread_setname_np(pthread_self(), "oncegate-log"); })) {
    output_ = std::make_shared<Output>(*this, sink);
    logger_ = std::make_shared<spdlog::async_logger>("", output_, pool_);
    timer_ = std::jthread([this](const std::stop_token& stop) {
        std::condition_variable_any sleep;
        std::unique_lock lock(mutex_);
        while (!sleep.wait_for(lock, stop, flush_interval, [&] { return stop.stop_requested(); })) submit();
    });
}

AsyncWriter::~AsyncWriter() {
    flush();
    stopping_ = true;
}

void AsyncWriter::write(std::string_view line, Priority priority) {
    if (priority == Priority::critical && output_->try_write(line)) return;
    const std::lock_guard lock(mutex_);
    if (pending_bytes_ + line.size() > max_pending_bytes * (priority == Priority::critical ? 2 : 1)) {
        ++dropped_;
        return;
    }
    block_.append(line);
    pending_bytes_ += line.size();
    if (priority != Priority::batched || block_.size() >= block_bytes) submit();
}

void AsyncWriter::submit() {
    if (block_.empty() || queued_blocks_ == max_queued_blocks) return;
    ++queued_blocks_;
    logger_->log(spdlog::level::info, spdlog::string_view_t(block_.data(), block_.size()));
    block_.clear();
}

// spdlog's flush() either does not wait or waits without a limit, depending on the version.
void AsyncWriter::flush() {
    std::unique_lock lock(mutex_);
    submit();
    drained_.wait_for(lock, std::chrono::seconds(1), [this] { return pending_bytes_ == 0; });
}

}  // namespace oncegate::telemetry
