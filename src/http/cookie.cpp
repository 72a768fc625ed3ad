#include "http/cookie.hpp"

#include "base/text/ascii.hpp"

namespace oncegate::http {

std::vector<Cookie> read_cookies(const Fields& fields) {
    std::vector<Cookie> cookies;
    for (const auto field : fields) {
        if (!base::iequals(field.name, "Cookie")) continue;
        for (auto rest = field.value; !rest.empty();) {
            auto pair = base::trim_ows(base::take_until(rest, ';'));
            if (pair.empty()) continue;
            const bool has_name = pair.find('=') != std::string_view::npos;
            const auto name = has_name ? base::take_until(pair, '=') : std::string_view();
            cookies.push_back({base::trim_ows(name), base::trim_ows(pair)});
        }
    }
    return cookies;
}

}  // namespace oncegate::http
