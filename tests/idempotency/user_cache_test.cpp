#include "idempotency/lookup/user_cache.hpp"

#include "support/catch.hpp"

namespace oncegate::idempotency::user_cache_test {
namespace {

using namespace std::chrono_literals;
using enum core::LookupResult;

const base::SteadyClock::time_point start;

base::Digest key_of(std::size_t number) {
    base::Sha256 hash;
    hash.update_uint64(number);
    return hash.finish();
}

TEST_CASE("a user is kept for a minute, and a failure for five seconds") {
    UserCache cache;
    cache.insert(key_of(1), {identified}, start);
    cache.insert(key_of(2), {unavailable}, start);
    CHECK(cache.find(key_of(1), start + 59s));
    CHECK_FALSE(cache.find(key_of(1), start + 60s));
    CHECK(cache.find(key_of(2), start + 4s));
    CHECK_FALSE(cache.find(key_of(2), start + 5s));
}

TEST_CASE("a refusal replaces a cached user, but an outage does not") {
    UserCache cache;
    cache.insert(key_of(1), {identified}, start);
    cache.insert(key_of(1), {unavailable}, start);
    CHECK(cache.find(key_of(1), start).value().result == identified);
    cache.insert(key_of(1), {unauthorized}, start);
    CHECK(cache.find(key_of(1), start).value().result == unauthorized);
}

TEST_CASE("a full cache drops its oldest users") {
    UserCache cache;
    for (std::size_t number = 0; number <= UserCache::max_entries; ++number)
        cache.insert(key_of(number), {identified}, start);
    CHECK_FALSE(cache.find(key_of(0), start));
    CHECK(cache.find(key_of(UserCache::max_entries / 2), start));
}

}  // namespace
}  // namespace oncegate::idempotency::user_cache_test
