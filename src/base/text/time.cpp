#include "base/text/time.hpp"

#include <fmt/chrono.h>
#include <fmt/compile.h>

namespace oncegate::base {

std::string format_time(std::int64_t unix_ms) {
    // The access log formats a time for each request, and the date is the expensive part.
    thread_local std::int64_t cached_second = 0;
    thread_local std::string date_and_time = "1970-01-01T00:00:00";
    if (const auto second = unix_ms / 1000; second != cached_second) {
        date_and_time = fmt::format("{:%FT%T}", fmt::gmtime(second));
        cached_second = second;
    }
    return fmt::format(FMT_COMPILE("{}.{:03}Z"), date_and_time, unix_ms % 1000);
}

}  // namespace oncegate::base
