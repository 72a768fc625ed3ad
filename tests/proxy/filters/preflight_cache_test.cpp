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

TEST_CASE("a preflight response is fresh for its maximum age, within limits") {
    using Row = std::pair<std::string_view, std::chrono::seconds>;
    const auto row = GENERATE(values<Row>({{"60", 60s}, {"0", 5s}, {"-1", 5s}, {"86400", 600s}}));
    PreflightCache cache;
    cache.store(key(0), allowing(row.first), start);
    CHECK(cache.is_fresh(key(0), start + row.second - 1ms));
    CHECK_FALSE(cache.is_fresh(key(0), start + row.second));
    CHECK(cache.find(key(0), start + row.second) == http::Fields{{"Access-Control-Allow-Origin", "*"}});
}

TEST_CASE("an outage does not extend the life of a preflight response beyond two hours") {
    PreflightCache cache;
    cache.store(key(0), allowing("60"), start);
    const auto end = start + 60s + 2h;
    cache.postpone(key(0), end - 1s);
    CHECK(cache.is_fresh(key(0), end));
    CHECK(cache.find(key(0), end - 1s).has_value());
    CHECK_FALSE(cache.find(key(0), end).has_value());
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
