#include "async/budget.hpp"

#include <optional>

#include "async/fair_queue.hpp"
#include "support/catch.hpp"

namespace budget_test {

using namespace oncegate::async;
using namespace std::chrono_literals;

namespace {

constexpr auto slots = Resource::requests;

/// Adds one slot at a time until the budget refuses, and returns how many the account then holds.
std::uint64_t take_all(Account& account) {
    while (account.try_add(slots, 1)) {
    }
    return account.held(slots);
}

}  // namespace

TEST_CASE("one client may use a whole limit, but no more") {
    Budget budget;
    const auto limit = GENERATE(1U, 2U, 7U, 1000U);
    budget.set_limit(slots, limit);
    Account account(budget, ClientId{1});
    CHECK(take_all(account) == limit);
}

TEST_CASE("greedy clients leave room for a small one, and never pass the limit by more than a quarter") {
    Budget budget;
    budget.set_limit(slots, 1000);
    std::list<Account> greedy;
    std::uint16_t clients = 0;
    while (clients < 4) take_all(greedy.emplace_back(budget, ClientId{++clients}));
    Account small(budget, ClientId{9999});
    CHECK(small.try_add(slots, 5));
    CHECK_FALSE(greedy.front().try_add(slots, 1));

    while (clients < 2000) take_all(greedy.emplace_back(budget, ClientId{++clients}));
    CHECK(budget.total(slots) <= 1250);
}

TEST_CASE("the allowance and the shedding delay never grow with the total") {
    for (std::uint64_t total = 900; total < 3000; ++total) {
        REQUIRE(allowance(1000, total + 1) <= allowance(1000, total));
        REQUIRE(shedding_delay(1000, total + 1) <= shedding_delay(1000, total));
    }
    CHECK(allowance(1000, 1001) == 500);
    CHECK(allowance(1000, 1251) == 0);
    CHECK(shedding_delay(1000, 1001) == 1s);
    CHECK(shedding_delay(1000, 1250) == 0s);
}

TEST_CASE("an account releases what it holds from the client to which it has moved") {
    Budget budget;
    std::optional<Account> account(std::in_place, budget, ClientId{1});
    account->add(Resource::files, 10);
    {
        Charge charge(&*account, Resource::files);
        charge.resize(5);
        account->move_to(ClientId{2});
        CHECK(budget.held(ClientId{1}, Resource::files) == 0);
        CHECK(budget.held(ClientId{2}, Resource::files) == 15);
    }
    CHECK(budget.total(Resource::files) == 10);
    account.reset();
    CHECK(budget.total(Resource::files) == 0);
    CHECK(budget.held(ClientId{2}, Resource::files) == 0);
}

TEST_CASE("a charge that is refused keeps its size, and can always shrink") {
    Budget budget;
    Account account(budget, ClientId{1});
    Charge charge(&account, Resource::files);
    REQUIRE(charge.try_resize(80));
    budget.set_limit(Resource::files, 10);
    CHECK_FALSE(charge.try_resize(81));
    CHECK(charge.size() == 80);
    CHECK(charge.try_resize(70));
    CHECK(budget.total(Resource::files) == 70);
}

TEST_CASE("a watcher is called when a limit is exceeded or lowered below the total") {
    Budget budget;
    budget.set_limit(slots, 100);
    int calls = 0;
    const Budget::Watcher watcher(budget, [&] { ++calls; });
    Account account(budget, ClientId{1});
    account.add(slots, 100);
    CHECK(calls == 0);
    account.add(slots, 1);
    CHECK(calls == 1);
    budget.set_limit(slots, 50);
    CHECK(calls == 2);
}

TEST_CASE("a fair queue alternates between clients and keeps the order of each") {
    FairQueue<int> queue;
    for (const int item : {10, 11, 12}) queue.push(ClientId{1}, item);
    const auto cancelled = queue.push(ClientId{3}, 30);
    for (const int item : {20, 21}) queue.push(ClientId{2}, item);
    queue.erase(cancelled);
    CHECK(queue.size(ClientId{1}) == 3);
    std::vector<int> order;
    while (!queue.empty()) order.push_back(queue.pop());
    CHECK(order == std::vector{10, 20, 11, 21, 12});
}

}  // namespace budget_test
