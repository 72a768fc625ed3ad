
#include "http/date.hpp"
#include <fmt/chrono.h>

namespace oncegate::http {

std::string http_date(std::int64_t unix_seconds) {
    // fmt uses the classic locale for day and month names unless the caller passes another one.
    return fmt::format("{:%a, %d %b %Y %H:%M:%S} GMT", fmt::gmtime(unix_seconds));
}

}  // namespace oncegate::http
