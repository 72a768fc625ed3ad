#include "http/retry_after.hpp"

#include <algorithm>
#include <charconv>

namespace oncegate::http {

std::chrono::seconds retry_after(const Fields& fields) {
    constexpr std::chrono::seconds longest = std::chrono::hours(24);
    const auto value = fields.find("Retry-After").value_or("");
    const auto* const end = value.data() + value.size();
    std::uint32_t seconds = 0;
    const auto [rest, fault] = std::from_chars(value.data(), end, seconds);
    if (fault != std::errc() || rest != end) return std::chrono::seconds(0);
    return std::min(std::chrono::seconds(seconds), longest);
}

}  // namespace oncegate::http
