#include "base/lru_cache.hpp"

#include <functional>
#include <memory>
#include <vector>

#include "support/catch.hpp"

namespace oncegate::base::lru_cache_test {
namespace {

TEMPLATE_TEST_CASE("an LRU cache evicts the entry that was inserted or touched least recently", "", void,
                   std::hash<int>) {
    LruCache<int, int, TestType> cache;
    for (const int key : {1, 2, 3, 4}) cache.insert({key, 10 * key}, 4);
    cache.touch(*cache.find(1));
    cache.insert({2, 21}, 4);
    CHECK(cache.find(3)->value == 30);

    std::vector<int> evicted;
    cache.insert({5, 50, 4}, 4, [&](int value) { evicted.push_back(value); });
    CHECK(evicted == std::vector{30, 40, 10, 21});
    CHECK(cache.size() == 1);
    CHECK(cache.find(1) == nullptr);
}

TEST_CASE("the weight of an LRU cache follows replacements and removals") {
    LruCache<int, std::unique_ptr<int>> cache;
    cache.insert({1, std::make_unique<int>(1), 5}, 10);
    cache.insert({2, std::make_unique<int>(2), 3}, 10);
    cache.insert({1, std::make_unique<int>(3), 7}, 10);
    CHECK(cache.weight() == 10);
    CHECK(*cache.remove(*cache.find(1)) == 3);
    cache.erase(1);
    CHECK(cache.weight() == 3);
    cache.insert({3, nullptr, 11}, 10);
    CHECK(cache.weight() == 0);
    CHECK(cache.size() == 0);
}

}  // namespace
}  // namespace oncegate::base::lru_cache_test
