#pragma once
// Limits on a resource that all threads share, such as connections or bytes.

#include <atomic>
#include <cstdint>

namespace oncegate::async {

/// Adds a reserved amount to the shared counter `total` and subtracts it on destruction. The counter must outlive the
/// reservation.
class Reservation {
 public:
    explicit Reservation(std::atomic<std::uint64_t>& total) : total_(total) {}
    ~Reservation() {
        if (size_ > 0) total_ -= size_;
    }
    Reservation(const Reservation&) = delete;
    Reservation& operator=(const Reservation&) = delete;

    /// Grows the reservation to `size`. Returns false and changes nothing if the total would exceed `limit`.
    bool grow_to(std::uint64_t size, std::uint64_t limit) {
        if (size <= size_) return true;
        auto current = total_.load();
        do {
            if (current + (size - size_) > limit) return false;
        } while (!total_.compare_exchange_weak(current, current + (size - size_)));
        size_ = size;
        return true;
    }

 private:
    std::atomic<std::uint64_t>& total_;
    std::uint64_t size_ = 0;
};

}  // namespace oncegate::async
