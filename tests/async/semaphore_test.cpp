#include "async/semaphore.hpp"
#include <vector>
#include "async/task_set.hpp"
#include "support/catch.hpp"
#include "support/run.hpp"

namespace semaphore_test {

using namespace oncegate;
using namespace std::chrono_literals;
using async::Semaphore;
using test::run;

namespace {

/// A semaphore whose only permit is in use.
struct Exhausted {
    asio::io_context io;
    async::Event interrupt;
    Semaphore semaphore{io.get_executor(), 1};
    Semaphore::Permit held = semaphore.try_acquire();
    async::TaskSet tasks{io.get_executor(), [](std::exception_ptr) {}};
    std::vector<int> granted;

    Task<void> acquire(int id) {
        const auto permit = co_await semaphore.acquire(1h, &interrupt);
        if (permit) granted.push_back(id);
    }
};

}  // namespace

TEST_CASE("a semaphore grants permits up to its capacity") {
    asio::io_context io;
    CHECK(Semaphore(io.get_executor(), 0).capacity() == 1);
    Semaphore semaphore(io.get_executor(), 2);
    auto first = semaphore.try_acquire();
    const auto second = run(io, semaphore.acquire(0ms));
    CHECK(semaphore.in_use() == 2);
    CHECK_FALSE(semaphore.try_acquire());
    first.reset();
    CHECK(semaphore.try_acquire());
    CHECK(semaphore.in_use() == 1);
}

TEST_CASE_METHOD(Exhausted, "a semaphore serves waiters in order and before new callers") {
    for (const int id : {1, 2, 3}) tasks.spawn(acquire(id));
    io.poll();
    held.reset();
    CHECK_FALSE(semaphore.try_acquire());
    run(io, tasks.wait_empty());
    CHECK(granted == std::vector{1, 2, 3});
    CHECK(semaphore.in_use() == 0);
}

TEST_CASE_METHOD(Exhausted, "a waiter leaves the semaphore queue after a timeout or an interrupt") {
    tasks.spawn(acquire(1));
    CHECK_FALSE(run(io, semaphore.acquire(1ms)));
    interrupt.set();
    run(io, tasks.wait_empty());
    CHECK(granted.empty());
    held.reset();
    CHECK(semaphore.in_use() == 0);
}

TEST_CASE_METHOD(Exhausted, "a cancelled waiter does not leak a permit") {
    async::TaskSet cancelled(io.get_executor(), [](std::exception_ptr) {});
    cancelled.spawn(acquire(1));
    tasks.spawn(acquire(2));
    io.poll();
    const bool already_granted = GENERATE(false, true);
    if (already_granted) held.reset();
    cancelled.cancel_all();
    run(io, cancelled.wait_empty());
    held.reset();
    run(io, tasks.wait_empty());
    REQUIRE_FALSE(granted.empty());
    CHECK(granted.back() == 2);
    CHECK(semaphore.in_use() == 0);
}

TEST_CASE_METHOD(Exhausted, "a full semaphore queue rejects further waiters") {
    for (int id = 0; id < 4097; ++id) tasks.spawn(acquire(id));
    io.poll();
    CHECK(tasks.size() == 4096);
    held.reset();
    run(io, tasks.wait_empty());
    CHECK(granted.size() == 4096);
}

TEST_CASE_METHOD(Exhausted, "a semaphore preempts one holder for each waiter, oldest first") {
    std::optional<Semaphore::Preemption> oldest(std::in_place, semaphore);
    Semaphore::Preemption newer(semaphore);
    CHECK_FALSE(oldest->signal.is_set());
    tasks.spawn(acquire(1));
    io.poll();
    CHECK(oldest->signal.is_set());
    CHECK_FALSE(newer.signal.is_set());
    oldest.reset();  // No permit was released, so the next holder is asked.
    CHECK(newer.signal.is_set());
    held.reset();
    io.poll();
    CHECK(granted.size() == 1);
}

}  // namespace semaphore_test
