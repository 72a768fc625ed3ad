
#include "http/date.hpp"
#include <fmt/chrono.h>

namespace oncegate::http {

std::string http_date(std::int64_t unix_seconds) {
    // HTTP requires English day and month names. fmt produces them because it uses the "C" locale by default.
    return fmt::format("{:%a, %d %b %Y %H:%M:%S} GMT", fmt::gmtime(unix_seconds));
}

}  // namespace oncegate::http
