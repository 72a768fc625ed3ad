// Tests the time prefix and randomness of owner tokens.

#include <set>
#include <thread>
#include <vector>

#include "core/record/owner_token.hpp"
#include "support/catch.hpp"

namespace oncegate::proxy::record_owner_token_test {
namespace {

using core::OwnerToken;
using std::chrono::seconds;
using std::chrono::system_clock;

TEST_CASE("an owner token starts with the Unix time") {
    const auto token = core::new_owner_token(system_clock::time_point(seconds(0x6A0B0C0D)));
    CHECK(std::vector<int>(token.begin(), token.begin() + 4) == std::vector<int>{0x6A, 0x0B, 0x0C, 0x0D});
}

TEST_CASE("owner tokens generated concurrently in the same second are unique") {
    constexpr std::size_t per_thread = 200;
    const system_clock::time_point now{seconds(1)};
    std::vector<std::vector<OwnerToken>> results(2);
    std::vector<std::thread> threads;
    for (auto& tokens : results) {
        threads.emplace_back([&tokens, now] {
            for (std::size_t i = 0; i < per_thread; ++i) tokens.push_back(core::new_owner_token(now));
        });
    }
    for (auto& thread : threads) thread.join();
    std::set<OwnerToken> distinct;
    for (const auto& tokens : results) distinct.insert(tokens.begin(), tokens.end());
    CHECK(distinct.size() == 2 * per_thread);
}

TEST_CASE("every random bit of an owner token varies") {
    const system_clock::time_point now{seconds(1)};
    OwnerToken seen_set{};
    OwnerToken seen_clear{};
    for (int i = 0; i < 100; ++i) {
        const auto token = core::new_owner_token(now);
        for (std::size_t byte = 0; byte < token.size(); ++byte) {
            seen_set[byte] = static_cast<std::uint8_t>(seen_set[byte] | token[byte]);
            seen_clear[byte] = static_cast<std::uint8_t>(seen_clear[byte] | static_cast<std::uint8_t>(~token[byte]));
        }
    }
    for (std::size_t byte = 4; byte < seen_set.size(); ++byte) {
        CHECK(seen_set[byte] == 0xFF);
        CHECK(seen_clear[byte] == 0xFF);
    }
}

}  // namespace
}  // namespace oncegate::proxy::record_owner_token_test
