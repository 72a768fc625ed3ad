#pragma once
// Shared helpers for the fuzz targets. Each target defines run(), which passes the input to a parser and checks
// invariants with expect(). Build with -DONCEGATE_FUZZ=ON; see tests/README.md for usage.

#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <string_view>

namespace fuzz {

/// Runs the fuzz target on one input. Each target defines this function.
void run(std::string_view input);

/// Aborts if `condition` is false, which makes libFuzzer save the failing input.
inline void expect(bool condition, const char* invariant) {
    if (condition) return;
    std::fprintf(stderr, "invariant violated: %s\n", invariant);
    std::abort();
}

/// Returns the text before `separator` and advances `input` past the separator, or to the end if it is missing. Targets
/// use it to read options from the first line, which keeps the seed files readable.
inline std::string_view take_until(std::string_view& input, char separator) {
    const auto offset = input.find(separator);
    const auto prefix = input.substr(0, offset);
    input.remove_prefix(offset == std::string_view::npos ? input.size() : offset + 1);
    return prefix;
}

}  // namespace fuzz
