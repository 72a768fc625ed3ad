#pragma once
// Pure functions that assign a write to an endpoint, and a repeat to a cause.

#include <array>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/enum_names.hpp"
#include "http/message.hpp"

namespace oncegate::observe {

/// Returns false if the IANA HTTP Method Registry lists `method` as safe. Only the report uses this list. Resending and
/// deduplication depend on the shorter one of http::is_safe_method().
bool is_write(std::string_view method);

/// Returns the method and the path template, such as "POST /orders/{id}/refunds". Every segment that does not read as
/// words becomes `{id}`, so the result is printable ASCII. Returns an empty string for an overlong method or template.
/// If `fields` declare gRPC or gRPC-Web, the names of the service and its method are kept.
std::string endpoint_name(std::string_view method, std::string_view path, const http::Fields& fields = {});

/// What had happened to a write when it was repeated.
BOOST_DEFINE_FIXED_ENUM_CLASS(Cause, std::uint8_t, disconnected, timed_out, failed, running, succeeded);

/// Returns the cause for a write that ended with `status`, which is 0 if its client left before the response.
constexpr Cause cause_of(int status) {
    if (status == 0) return Cause::disconnected;
    if (status == 408 || status == 504) return Cause::timed_out;
    return status >= 400 ? Cause::failed : Cause::succeeded;
}

/// Returns how long after a write has ended with `status` an equal write is a repeat. Clients wait longer before they
/// retry a server error.
constexpr std::int64_t repeat_window_ms(int status) { return status >= 500 ? 60'000 : 10'000; }

/// The upper limits of the classes of intervals between equal writes, in seconds.
inline constexpr std::array<std::int64_t, 7> interval_limits{1, 5, 10, 30, 60, 600, 3600};

}  // namespace oncegate::observe
