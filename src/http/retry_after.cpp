#include "http/retry_after.hpp"

#include <algorithm>
#include "base/text/ascii.hpp"

namespace oncegate::http {

std::chrono::seconds retry_after(const Fields& fields) {
    constexpr std::chrono::seconds max_delay = std::chrono::hours(24);
    const auto seconds = base::parse_integer<std::uint32_t>(fields.find("Retry-After").value_or("")).value_or(0);
    return std::min(std::chrono::seconds(seconds), max_delay);
}

}  // namespace oncegate::http
