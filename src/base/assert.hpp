#pragma once
// Run-time checks of preconditions. They stay enabled in release builds: a crash is safe, because the store holds every
// claim, whereas continuing with corrupt state could execute a request twice.

#include <cstdio>
#include <cstdlib>

namespace oncegate::base {

/// Prints `rule` and aborts the process unless `condition` is true. Never use it to validate input.
inline void require(bool condition, const char* rule) {
    if (condition) return;
    std::fputs("oncegate: internal error: ", stderr);
    std::fputs(rule, stderr);
    std::fputc('\n', stderr);
    std::abort();
}

}  // namespace oncegate::base
