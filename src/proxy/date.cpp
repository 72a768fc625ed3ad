#include "proxy/date.hpp"

#include <ctime>
#include <string>

#include "base/clock.hpp"
#include "http/field_values.hpp"
#include "http/routing/rewrite.hpp"

namespace oncegate::proxy {

std::string_view http_date_now() {
    thread_local std::time_t cached_second = -1;
    thread_local std::string cached_text;
    const auto now = std::chrono::system_clock::to_time_t(base::SystemClock::now());
    if (now != cached_second) {
        cached_text = http::http_date(now);
        cached_second = now;
    }
    return cached_text;
}

}  // namespace oncegate::proxy
