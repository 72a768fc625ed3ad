#include "proxy/date.hpp"

#include <ctime>
#include <string>

#include "http/field_values.hpp"
#include "http/routing/rewrite.hpp"

namespace oncegate::proxy {

std::string_view http_date_now() {
    thread_local std::time_t cached_second = -1;
    thread_local std::string cached_text;
    timespec now{};
    clock_gettime(CLOCK_REALTIME_COARSE, &now);  // HTTP dates have a resolution of one second.
    if (now.tv_sec != cached_second) {
        cached_text = http::http_date(now.tv_sec);
        cached_second = now.tv_sec;
    }
    return cached_text;
}

}  // namespace oncegate::proxy
