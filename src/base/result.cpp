#include "base/result.hpp"

#include <cstdio>
#include <cstdlib>

namespace oncegate::base {

void fatal_error(const char* reason, std::source_location location) {
    // The log is not used, because its thread would not write the line before the process ends.
    std::fprintf(stderr, "oncegate: internal error: %s (%s:%u, in %s)\n", reason, location.file_name(),
                 static_cast<unsigned>(location.line()), location.function_name());
    std::abort();
}

}  // namespace oncegate::base
