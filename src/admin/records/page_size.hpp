#pragma once
// Chooses how many records a scan reads at a time. Large pages need fewer round trips, but a page must be read within
// `store.timeout`, and a row that is not in the database's memory can take milliseconds.

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <utility>

#include "base/clock.hpp"

namespace oncegate::admin {

class PageSize {
 public:
    PageSize(std::size_t smallest, std::size_t largest, std::chrono::milliseconds store_timeout)
        : smallest_(smallest), largest_(largest), quick_read_(store_timeout / 8) {}

    /// Returns the size of the page whose read begins now.
    std::size_t begin_read() {
        started_ = base::SteadyClock::now();
        return size_;
    }

    /// Doubles the size if little time has passed since begin_read().
    void grow_if_quick() {
        if (base::SteadyClock::now() - started_ < quick_read_) size_ = std::min(2 * size_, largest_);
    }

    /// Returns to the smallest size. Returns false if that was already the size.
    bool shrink() { return std::exchange(size_, smallest_) != smallest_; }

 private:
    std::size_t smallest_;
    std::size_t largest_;
    std::chrono::milliseconds quick_read_;
    std::size_t size_ = smallest_;
    base::SteadyClock::time_point started_;
};

}  // namespace oncegate::admin
