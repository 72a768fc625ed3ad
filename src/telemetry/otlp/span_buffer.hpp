#pragma once
// Buffers encoded spans until the exporter sends them. While the buffer is full, callers drop spans without encoding
// them.

#include <atomic>
#include <cstddef>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

namespace oncegate::telemetry {

/// Collects the encoded spans of all workers. Thread-safe.
class SpanBuffer {
 public:
    static constexpr std::size_t bytes_max = 8U << 20;

    struct Batch {
        std::string text;  ///< Comma-separated JSON objects written by SpanEncoder.
        std::size_t spans = 0;
    };

    /// Returns false if the buffer is full. The caller must check this first, because put() does not enforce the limit.
    bool has_capacity() const { return bytes_.load(std::memory_order_relaxed) < bytes_max; }

    void put(std::string_view spans, std::size_t count) {
        const std::lock_guard lock(mutex_);
        if (!batch_.text.empty()) batch_.text.push_back(',');
        batch_.text.append(spans);
        batch_.spans += count;
        bytes_.store(batch_.text.size(), std::memory_order_relaxed);
    }

    /// Removes and returns all buffered spans.
    Batch take() {
        const std::lock_guard lock(mutex_);
        bytes_.store(0, std::memory_order_relaxed);
        return std::exchange(batch_, Batch());
    }

 private:
    std::mutex mutex_;
    Batch batch_;
    std::atomic<std::size_t> bytes_ = 0;
};

}  // namespace oncegate::telemetry
