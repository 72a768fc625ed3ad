#pragma once
// Spans between the requests that they tell of and whoever sends them to a collector. Bounded: what finds no room is
// dropped, and costs nothing but the look.

#include <atomic>
#include <cstddef>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

namespace oncegate::telemetry {

/// Any thread.
class SpanBuffer {
 public:
    static constexpr std::size_t bytes_max = 8U << 20;

    struct Batch {
        std::string text;  ///< see SpanEncoder
        std::size_t spans = 0;
    };

    /// Whether it is worth making spans.
    bool has_room() const { return bytes_.load(std::memory_order_relaxed) < bytes_max; }

    void put(std::string_view spans, std::size_t count) {
        const std::lock_guard lock(mutex_);
        if (!batch_.text.empty()) batch_.text.push_back(',');
        batch_.text.append(spans);
        batch_.spans += count;
        bytes_.store(batch_.text.size(), std::memory_order_relaxed);
    }

    /// Everything that is there.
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
