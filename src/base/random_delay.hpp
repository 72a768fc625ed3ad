#pragma once
// Staggers work that many instances would otherwise begin at the same time.

#include <chrono>
#include <random>

namespace oncegate::base {

/// Returns a uniformly distributed delay from zero to `longest`. Thread-safe.
inline std::chrono::milliseconds random_delay(std::chrono::milliseconds longest) {
    std::random_device random;
    std::uniform_int_distribution<std::chrono::milliseconds::rep> distribution(0, longest.count());
    return std::chrono::milliseconds(distribution(random));
}

}  // namespace oncegate::base
