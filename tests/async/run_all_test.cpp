#include "async/run_all.hpp"

#include <stdexcept>

#include "async/task_set.hpp"
#include "support/catch.hpp"
#include "support/run.hpp"

namespace run_all_test {

using namespace oncegate;
using Gate = async::OneShot<int>;

namespace {

Task<int> open_gate(Gate& gate) {
    gate.set(1);
    co_return 2;
}

Task<int> throw_error() {
    throw std::runtime_error("expected");
    co_return 0;
}

Task<int> save_value(Gate& gate, int& value) {
    value = co_await gate.get();
    co_return value;
}

Task<void> discard(Task<std::vector<int>> task) { co_await std::move(task); }

std::vector<Task<int>> tasks_of(auto... each) {
    std::vector<Task<int>> tasks;
    (tasks.push_back(std::move(each)), ...);
    return tasks;
}

}  // namespace

TEST_CASE("run_all returns the results in the order of the tasks") {
    asio::io_context io;
    Gate gate(io.get_executor());
    CHECK(test::run(io, async::run_all(tasks_of(gate.get(), open_gate(gate)))) == std::vector{1, 2});
    CHECK(test::run(io, async::run_all(tasks_of())).empty());
}

TEST_CASE("run_all rethrows an exception after the other tasks have finished") {
    asio::io_context io;
    Gate gate(io.get_executor());
    int value = 0;
    CHECK_THROWS_WITH(test::run(io, async::run_all(tasks_of(throw_error(), save_value(gate, value), open_gate(gate)))),
                      "expected");
    CHECK(value == 1);
}

TEST_CASE("the tasks of run_all outlive a cancelled caller") {
    asio::io_context io;
    Gate gate(io.get_executor());
    int value = 0;
    async::TaskSet callers(io.get_executor(), [](const std::exception_ptr&) {});
    callers.spawn(discard(async::run_all(tasks_of(save_value(gate, value)))));
    io.poll();
    callers.cancel_all();
    io.poll();
    CHECK(callers.size() == 0);
    gate.set(7);
    io.poll();
    CHECK(value == 7);
}

}  // namespace run_all_test
