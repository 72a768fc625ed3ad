#include "telemetry/line_writer.hpp"

#include <pthread.h>

#include <algorithm>
#include <utility>

namespace oncegate::telemetry {

namespace {

constexpr std::chrono::milliseconds flush_interval{100};
constexpr std::size_t many_bytes = 32U << 10;
constexpr std::chrono::milliseconds look_up{100};
constexpr std::chrono::seconds last_wait{1};

}  // namespace

LineWriter::LineWriter(LogSink output) : output_(std::move(output)), thread_([this] { run(); }) {}

LineWriter::~LineWriter() {
    flush();
    give_up_ = true;
    {
        const std::lock_guard lock(mutex_);
        ending_ = true;
    }
    came_.notify_one();
    thread_.join();
}

void LineWriter::write(std::string_view line) {
    bool wake = false;
    {
        const std::lock_guard lock(mutex_);
        if (waiting_.size() + line.size() > waiting_bytes_max) {
            ++dropped_;
            return;
        }
        const auto before = waiting_.size();
        waiting_.append(line);
        wake = before == 0 || (before < many_bytes && waiting_.size() >= many_bytes);
    }
    if (wake) came_.notify_one();
}

void LineWriter::flush() {
    std::unique_lock lock(mutex_);
    hurry_ = true;
    came_.notify_one();
    written_.wait_for(lock, last_wait, [this] { return waiting_.empty() && !writing_; });
    hurry_ = false;
}

void LineWriter::turn_to(LogSink output) {
    flush();
    const std::lock_guard lock(mutex_);
    next_ = std::move(output);
}

void LineWriter::run() {
    pthread_setname_np(pthread_self(), "oncegate-log");
    std::string block;
    std::unique_lock lock(mutex_);
    for (;;) {
        came_.wait(lock, [this] { return !waiting_.empty() || ending_; });
        came_.wait_for(lock, flush_interval, [this] { return waiting_.size() >= many_bytes || hurry_ || ending_; });
        if (waiting_.empty() && ending_) return;
        std::swap(block, waiting_);
        if (next_) output_ = *std::exchange(next_, std::nullopt);
        writing_ = true;
        lock.unlock();
        write_block(block);
        block.clear();
        lock.lock();
        writing_ = false;
        written_.notify_all();
    }
}

void LineWriter::write_block(std::string_view block) {
    // A line that was cut off must not swallow the next one.
    if (std::exchange(in_a_line_, false)) output_.write("\n", look_up);
    while (!block.empty()) {
        const auto written = output_.write(block, look_up);
        if (written.bytes > 0) in_a_line_ = block[written.bytes - 1] != '\n';
        block.remove_prefix(written.bytes);
        const bool hopeless = written.end == LogSink::End::broken || (written.end == LogSink::End::held_up && give_up_);
        if (hopeless) return drop(block);
    }
}

void LineWriter::drop(std::string_view lines) {
    dropped_ += static_cast<std::uint64_t>(std::count(lines.begin(), lines.end(), '\n'));
}

}  // namespace oncegate::telemetry
