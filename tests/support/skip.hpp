#pragma once
// Catch2 version 2 has no skipped state, so ctest recognizes a skipped test by its output (see parts.cmake).

#include <iostream>
#include <string_view>

namespace oncegate::test {

/// Reports the current test as skipped. The caller must then return. Call it before the first assertion, because ctest
/// ignores the exit status of a skipped test.
inline void skip(std::string_view reason) { std::cout << "SKIPPED: " << reason << '\n'; }

}  // namespace oncegate::test
