#pragma once
// The time that a request spends in calls to its dependencies, for the access log and for child spans.

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <string_view>

#include "base/clock.hpp"
#include "base/endpoint.hpp"

namespace oncegate::telemetry {

/// The timing and result of one call to the store or to a server. The referenced data must outlive this object.
struct Timing {
    using Clock = base::SteadyClock;
    std::string_view operation;              ///< Store operation or subrequest method; empty for a forwarded request.
    std::string_view error;                  ///< Why there was no response, or empty.
    const base::Endpoint* server = nullptr;  ///< Null for the store, or if no server was reached.
    int status = 0;                          ///< HTTP status of the response.
    Clock::time_point start{};
    Clock::time_point end{};
};

/// The timings of a request's sequential calls to one dependency, such as the store. Not thread-safe.
class Timings {
 public:
    /// The maximum number of calls that are retained. Each further call replaces the last entry.
    static constexpr std::size_t capacity = 4;

    std::chrono::nanoseconds total{0};

    /// Returns the number of finished calls, including those that were not retained.
    std::size_t count() const { return count_; }
    /// Returns the number of retained calls.
    std::size_t size() const { return std::min(count_, capacity); }
    const Timing& operator[](std::size_t index) const { return calls_[index]; }
    /// Converts an index for operator[] to the call's zero-based position among all calls made. The two differ only for
    /// the last entry, which is overwritten when there are more than `capacity` calls.
    std::size_t ordinal(std::size_t index) const { return index + 1 == size() ? count_ - 1 : index; }

    /// Returns the call in progress.
    Timing& current() { return calls_[std::min(count_, capacity - 1)]; }
    /// Returns the last finished call, which must exist.
    Timing& last() { return calls_[size() - 1]; }

    void start(std::string_view operation = {}) { current() = {operation, {}, nullptr, 0, Timing::Clock::now(), {}}; }
    void stop() {
        auto& call = current();
        call.end = Timing::Clock::now();
        total += call.end - call.start;
        ++count_;
    }

 private:
    std::array<Timing, capacity> calls_{};
    std::size_t count_ = 0;
};

/// Times one call from construction to destruction.
class ScopedTimer {
 public:
    explicit ScopedTimer(Timings& timings, std::string_view operation = {}) : timings_(timings) {
        timings_.start(operation);
    }
    ~ScopedTimer() { timings_.stop(); }
    ScopedTimer(const ScopedTimer&) = delete;
    ScopedTimer& operator=(const ScopedTimer&) = delete;

 private:
    Timings& timings_;
};

}  // namespace oncegate::telemetry
