// Queues by name: so many at a time, the others in the order in which they came, and nobody new once the drain begins.

#include "async/keyed_semaphore.hpp"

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
    KeyedSemaphore lanes{io.get_executor(), draining};
    oncegate::async::TaskSet tasks{io.get_executor(), [](std::exception_ptr) {}};
    std::vector<std::pair<int, std::unique_ptr<KeyedSemaphore::Permit>>> inside;
    int turned_away = 0;

    oncegate::Task<void> visit(std::string name, std::size_t places, int number) {
        auto place = co_await lanes.acquire(std::move(name), places);
        if (!place) {
            ++turned_away;
        } else {
            inside.emplace_back(number, std::make_unique<KeyedSemaphore::Permit>(std::move(*place)));
        }
    }
    void send(const std::string& name, std::size_t places, int number) { tasks.spawn(visit(name, places, number)); }
    std::vector<int> numbers() const {
        std::vector<int> all;
        for (const auto& [number, place] : inside) all.push_back(number);
        return all;
    }
    void expect_inside(const std::vector<int>& wanted) {
        run_until(io, [&] { return inside.size() == wanted.size(); });
        CHECK(numbers() == wanted);
    }
};

}  // namespace

TEST_CASE("a lane lets so many in at a time, the next as soon as one leaves") {
    Fixture all;
    for (int number = 1; number <= 4; ++number) all.send("a", 2, number);
    all.send("b", 1, 5);
    all.expect_inside({1, 2, 5});
    all.inside.erase(all.inside.begin() + 1);
    all.expect_inside({1, 5, 3});
    all.inside.clear();
    all.expect_inside({4});
    all.inside.clear();
    CHECK(all.lanes.size() == 0);
}

TEST_CASE("whoever waits when the drain begins is turned away") {
    Fixture all;
    all.send("a", 1, 1);
    all.send("a", 1, 2);
    all.expect_inside({1});
    all.draining.set();
    run_until(all.io, [&] { return all.turned_away == 1; });
    all.inside.clear();
    CHECK(all.inside.empty());
}

}  // namespace keyed_semaphore_test
