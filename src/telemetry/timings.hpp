#pragma once
// What a request waited for, in all and one by one: the times of the access log, and the spans below that of the
// request.

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <string_view>

#include "base/endpoint.hpp"

namespace oncegate::telemetry {

/// One wait for an answer of the store or of a server.
struct Timing {
    using Clock = std::chrono::steady_clock;
    /// Of the store: the operation. Of a server: the method of what the proxy asks itself; empty: the request is passed
    /// on. Outlives the wait, as the next two do.
    std::string_view what;
    std::string_view fault;                  ///< why there was no answer; empty: there was one
    const base::Endpoint* server = nullptr;  ///< null: none was reached, or it is the store
    int status = 0;                          ///< that the server answered
    Clock::time_point began{};
    Clock::time_point ended{};
};

/// The waits for one party, one after the other. Not thread-safe.
class Timings {
 public:
    /// Of more than these the last takes the place of the one before it.
    static constexpr std::size_t kept_max = 4;

    std::chrono::nanoseconds total{0};

    /// How many are over.
    std::size_t count() const { return count_; }
    std::size_t kept() const { return std::min(count_, kept_max); }
    const Timing& operator[](std::size_t index) const { return waits_[index]; }
    /// The position of a kept one among all.
    std::size_t number(std::size_t index) const { return index + 1 == kept() ? count_ - 1 : index; }

    /// The one under way, else the place of the next.
    Timing& present() { return waits_[std::min(count_, kept_max - 1)]; }
    /// The one that ended last. There was one.
    Timing& last() { return waits_[kept() - 1]; }

    void begin(std::string_view what = {}) { present() = Timing{what, {}, nullptr, 0, Timing::Clock::now(), {}}; }
    void end() {
        auto& over = present();
        over.ended = Timing::Clock::now();
        total += over.ended - over.began;
        ++count_;
    }

 private:
    std::array<Timing, kept_max> waits_{};
    std::size_t count_ = 0;
};

/// A wait from construction to destruction.
class ScopedTimer {
 public:
    explicit ScopedTimer(Timings& waits, std::string_view what = {}) : waits_(waits) { waits_.begin(what); }
    /// From when it was begun (Waits::begin).
    enum class Begun : bool { already = true };
    ScopedTimer(Timings& waits, Begun) : waits_(waits) {}
    ~ScopedTimer() { waits_.end(); }
    ScopedTimer(const ScopedTimer&) = delete;
    ScopedTimer& operator=(const ScopedTimer&) = delete;

 private:
    Timings& waits_;
};

}  // namespace oncegate::telemetry
