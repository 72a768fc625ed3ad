#pragma once
// Run-time checks of preconditions, which stay enabled in release builds. Aborting is safe because the database records
// which idempotency keys are in use. Continuing with corrupt state could execute a request twice.

#include <cstdio>
#include <cstdlib>

namespace oncegate::base {

/// Prints `message` and aborts the process unless `condition` is true. Never use this function to validate input.
inline void require(bool condition, const char* message) {
    if (condition) return;
    std::fputs("oncegate: internal error: ", stderr);
    std::fputs(message, stderr);
    std::fputc('\n', stderr);
    std::abort();
}

}  // namespace oncegate::base
