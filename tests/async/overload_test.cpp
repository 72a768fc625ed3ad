#include "async/overload.hpp"

#include "async/semaphore.hpp"
#include "async/task_set.hpp"
#include "support/catch.hpp"

namespace overload_test {

using namespace oncegate;
using namespace oncegate::async;

namespace {

/// A consumer that releases its memory and its permit when it is shed.
struct Holder final : Consumer {
    Holder(OverloadManager& manager, std::uint16_t client, std::uint64_t memory) : Consumer(manager, ClientId{client}) {
        account().add(Resource::memory, memory);
    }
    bool can_shed() const override { return !is_protected; }
    void interrupt() override {
        account().release(Resource::memory, account().held(Resource::memory));
        hold_permit(nullptr);
    }
    std::uint64_t bytes_transferred() const override { return is_active ? bytes += 4096 : bytes; }

    bool is_protected = false;
    bool is_active = false;
    mutable std::uint64_t bytes = 0;
};

struct Loop {
    asio::io_context io;
    Budget budget;
    OverloadManager manager{io.get_executor(), budget};
    TaskSet tasks{io.get_executor(), std::rethrow_exception};
};

Task<void> record_turn(Consumer& consumer, std::vector<ClientId>& order) {
    co_await consumer.wait_turn();
    order.push_back(consumer.account().client());
}

}  // namespace

TEST_CASE_METHOD(Loop, "shedding starts with the largest consumer of the largest client and stops at the limit") {
    Holder other_client(manager, 1, 450), small(manager, 2, 200), large(manager, 2, 400), claimed(manager, 2, 500);
    claimed.is_protected = true;
    budget.set_limit(Resource::memory, 1200);
    io.run();
    CHECK(large.was_shed());
    CHECK_FALSE((other_client.was_shed() || small.was_shed() || claimed.was_shed()));
    CHECK(budget.counts(Resource::memory).shed == 1);
}

TEST_CASE_METHOD(Loop, "a client within its allowance is not shed for one that cannot be") {
    Holder small(manager, 1, 10), claimed(manager, 2, 1000), stalled(manager, 2, 1);
    claimed.is_protected = true;
    budget.set_limit(Resource::memory, 1000);
    while (!stalled.was_shed()) io.run_one();
    CHECK_FALSE(small.was_shed());
}

TEST_CASE_METHOD(Loop, "a small excess sheds a stalled consumer instead of a larger one that makes progress") {
    Holder active(manager, 1, 1000), stalled(manager, 1, 40);
    active.is_active = true;
    budget.set_limit(Resource::memory, 1000);
    io.run();
    CHECK(stalled.was_shed());
    CHECK_FALSE(active.was_shed());
}

TEST_CASE_METHOD(Loop, "a client that waits for a permit sheds a holder only of a client that has more") {
    Semaphore semaphore(io.get_executor(), 3);
    Holder oldest(manager, 1, 0), newer(manager, 1, 0), only(manager, 2, 0), same_client(manager, 2, 0);
    Holder newcomer(manager, 3, 0);
    for (auto* holder : {&oldest, &newer, &only}) holder->hold_permit(&semaphore);
    same_client.wait_for_permit(semaphore);
    newcomer.wait_for_permit(semaphore);
    while (!oldest.was_shed()) io.run_one();
    io.run_one();
    CHECK_FALSE((newer.was_shed() || only.was_shed()));
}

TEST_CASE_METHOD(Loop, "after the time slice has ended, clients take turns") {
    Holder busy(manager, 1, 0), quiet(manager, 2, 0);
    std::vector<ClientId> order;
    asio::post(io, [&] {
        while (busy.has_turn()) {
        }
        for (auto* consumer : {&busy, &busy, &busy, &quiet}) tasks.spawn(record_turn(*consumer, order));
        CHECK(order.empty());
    });
    io.run();
    CHECK(order == std::vector{ClientId{1}, ClientId{2}, ClientId{1}, ClientId{1}});
}

}  // namespace overload_test
