#pragma once
// Pure functions that assign a write to an endpoint, and a repeat to a cause.

#include <array>
#include <cstdint>
#include <string>
#include <string_view>

namespace oncegate::observe {

/// Returns the method and the path template, such as "POST /orders/{id}/refunds". Every segment that does not read as
/// words becomes `{id}`, so the result is printable ASCII. Returns an empty string for an overlong method or template.
std::string endpoint_name(std::string_view method, std::string_view path);

/// What had happened to a write when it was repeated.
enum class Cause : std::uint8_t { disconnected, timed_out, failed, running, succeeded };
inline constexpr std::array<std::string_view, 5> cause_names{"disconnected", "timed_out", "failed", "running",
                                                             "succeeded"};

/// Returns the cause for a write that ended with `status`, which is 0 if its client left before the response.
constexpr Cause cause_of(int status) {
    if (status == 0) return Cause::disconnected;
    if (status == 408 || status == 504) return Cause::timed_out;
    return status >= 400 ? Cause::failed : Cause::succeeded;
}

/// The upper limits of the classes of intervals between equal writes, in seconds.
inline constexpr std::array<std::int64_t, 7> interval_limits{1, 5, 10, 30, 60, 600, 3600};

}  // namespace oncegate::observe
