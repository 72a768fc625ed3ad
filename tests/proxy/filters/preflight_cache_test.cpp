#include "proxy/filters/preflight_cache.hpp"

#include "support/catch.hpp"

namespace preflight_cache_test {

using namespace oncegate;
using namespace std::chrono_literals;
using proxy::PreflightCache;

constexpr PreflightCache::Clock::time_point start{24h};

base::Digest key(std::size_t number) {
    return {static_cast<std::uint8_t>(number), static_cast<std::uint8_t>(number >> 8U)};
}

http::Fields allowing(std::string_view max_age) {
    return {{"Access-Control-Allow-Origin", "*"}, {"Access-Control-Max-Age", max_age}, {"Set-Cookie", "a=b"}};
}

TEST_CASE("the CORS headers of a preflight response are cached for two hours, regardless of its maximum age") {
    PreflightCache cache;
    cache.store(key(0), allowing(GENERATE("0", "86400")), start);
    CHECK(cache.find(key(0), start + 2h - 1ms) == http::Fields{{"Access-Control-Allow-Origin", "*"}});
    CHECK_FALSE(cache.find(key(0), start + 2h).has_value());
}

TEST_CASE("the preflight cache limits the number and size of its entries") {
    PreflightCache cache;
    for (std::size_t number = 0; number <= PreflightCache::max_entries; ++number)
        cache.store(key(number), allowing("60"), start);
    CHECK_FALSE(cache.find(key(0), start).has_value());
    CHECK(cache.find(key(1), start).has_value());
    cache.store(key(1), {{"Access-Control-Allow-Origin", std::string(5000, 'a')}}, start);
    CHECK_FALSE(cache.find(key(1), start).has_value());
}

}  // namespace preflight_cache_test
