#include "http/cookie.hpp"

#include <algorithm>
#include <optional>
#include <string>

#include "base/text/ascii.hpp"
#include "http/field_values.hpp"

namespace oncegate::http {

namespace {

bool has_expired(std::string_view attributes, std::int64_t now_seconds) {
    std::optional<std::int64_t> max_age;
    std::optional<std::int64_t> expires;
    while (!attributes.empty()) {
        auto value = base::take_until(attributes, ';');
        const auto name = base::trim_ows(base::take_until(value, '='));
        if (base::iequals(name, "Max-Age")) max_age = base::parse_integer<std::int64_t>(base::trim_ows(value));
        if (base::iequals(name, "Expires")) expires = parse_http_date(base::trim_ows(value));
    }
    return max_age ? *max_age <= 0 : expires && *expires <= now_seconds;
}

}  // namespace

std::vector<Cookie> read_cookies(const Fields& fields) {
    std::vector<Cookie> cookies;
    for (const auto field : fields) {
        if (!base::iequals(field.name, "Cookie")) continue;
        for (auto rest = field.value; !rest.empty();) {
            auto pair = base::trim_ows(base::take_until(rest, ';'));
            if (pair.empty()) continue;
            const bool has_name = pair.contains('=');
            const auto name = has_name ? base::take_until(pair, '=') : std::string_view();
            cookies.push_back({base::trim_ows(name), base::trim_ows(pair)});
        }
    }
    return cookies;
}

std::vector<SetCookie> read_set_cookies(const Fields& fields, std::int64_t now_seconds) {
    std::vector<SetCookie> cookies;
    for (const auto field : fields) {
        if (!base::iequals(field.name, "Set-Cookie")) continue;
        auto attributes = field.value;
        auto pair = base::take_until(attributes, ';');
        if (!pair.contains('=')) continue;
        const auto name = base::trim_ows(base::take_until(pair, '='));
        const auto value = base::trim_ows(pair);
        cookies.push_back({name, value, value.empty() || value == R"("")" || has_expired(attributes, now_seconds)});
    }
    return cookies;
}

}  // namespace oncegate::http
