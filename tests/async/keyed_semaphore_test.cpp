// Tests the per-key capacity, first-in, first-out order and interruption of KeyedSemaphore.

#include "async/semaphore.hpp"

#include <memory>
#include <vector>

#include "async/task.hpp"
#include "async/task_set.hpp"
#include "support/catch.hpp"
#include "support/run.hpp"

namespace keyed_semaphore_test {

using oncegate::async::KeyedSemaphore;
using oncegate::test::run_until;
namespace asio = boost::asio;

namespace {

struct Fixture {
    asio::io_context io;
    oncegate::async::Event draining;
    KeyedSemaphore semaphore{io.get_executor(), draining};
    oncegate::async::TaskSet tasks{io.get_executor(), [](std::exception_ptr) {}};
    std::vector<std::pair<int, std::unique_ptr<KeyedSemaphore::Permit>>> holders;
    int rejected = 0;

    oncegate::Task<void> acquire(std::string key, std::size_t capacity, int id) {
        auto permit = co_await semaphore.acquire(std::move(key), capacity);
        if (!permit) {
            ++rejected;
        } else {
            holders.emplace_back(id, std::make_unique<KeyedSemaphore::Permit>(std::move(*permit)));
        }
    }
    void start_acquire(const std::string& key, std::size_t capacity, int id) {
        tasks.spawn(acquire(key, capacity, id));
    }
    std::vector<int> holder_ids() const {
        std::vector<int> result;
        for (const auto& [id, permit] : holders) result.push_back(id);
        return result;
    }
    void expect_holders(const std::vector<int>& expected) {
        run_until(io, [&] { return holders.size() == expected.size(); });
        CHECK(holder_ids() == expected);
    }
};

}  // namespace

TEST_CASE("a keyed semaphore limits each key separately and grants released permits in order") {
    Fixture fixture;
    for (int id = 1; id <= 4; ++id) fixture.start_acquire("a", 2, id);
    fixture.start_acquire("b", 1, 5);
    fixture.expect_holders({1, 2, 5});
    fixture.holders.erase(fixture.holders.begin() + 1);
    fixture.expect_holders({1, 5, 3});
    fixture.holders.clear();
    fixture.expect_holders({4});
    fixture.holders.clear();
    CHECK(fixture.semaphore.size() == 0);
}

TEST_CASE("an interrupt makes pending keyed semaphore acquisitions fail") {
    Fixture fixture;
    fixture.start_acquire("a", 1, 1);
    fixture.start_acquire("a", 1, 2);
    fixture.expect_holders({1});
    fixture.draining.set();
    run_until(fixture.io, [&] { return fixture.rejected == 1; });
    fixture.holders.clear();
    CHECK(fixture.holders.empty());
}

}  // namespace keyed_semaphore_test
