#include "store/store_thread.hpp"

#include <deque>
#include <future>

#include "async/task_set.hpp"
#include "support/catch.hpp"

namespace oncegate::store::store_thread_test {

/// Answers each FindScanBound with the result of a function.
struct FunctionStore final : Store {
    explicit FunctionStore(std::function<std::int64_t()> function) : answer(std::move(function)) {}
    Task<CallResult> submit(Call&&) override { co_return FindScanBound::Output(answer()); }
    bool reachable() const override { return true; }

    std::function<std::int64_t()> answer;
};

StoreThread start(const std::function<std::int64_t()>& answer) {
    return StoreThread([&](Executor) { return std::make_unique<FunctionStore>(answer); });
}

struct Caller {
    explicit Caller(StoreThread& thread) : store(thread.connect(context.get_executor())) {}
    void call() { tasks.spawn(save(results.emplace_back())); }
    Task<void> save(StoreResult<FindScanBound::Output>& result) {
        const FindScanBound command;
        result = co_await store->execute(command);
    }

    asio::io_context context{1};
    async::TaskSet tasks{context.get_executor(),
                         [](const std::exception_ptr& error) { std::rethrow_exception(error); }};
    std::unique_ptr<Store> store;
    std::deque<StoreResult<FindScanBound::Output>> results;
};

TEST_CASE("a store thread runs the calls of an event loop in order") {
    auto thread = start([count = 0]() mutable { return count++; });
    Caller caller(thread);
    CHECK_FALSE(caller.store->reachable());
    for (int count = 0; count < 1000; ++count) caller.call();
    caller.context.run();
    for (int expected = 0; const auto& result : caller.results) REQUIRE(result.value() == expected++);
    CHECK(caller.store->reachable());
}

TEST_CASE("an exception on a store thread is an uncertain error") {
    auto thread = start([]() -> std::int64_t { throw std::bad_alloc(); });
    Caller caller(thread);
    caller.call();
    caller.context.run();
    CHECK(caller.results.front().error().certainty == StoreError::Certainty::uncertain);
}

TEST_CASE("a store thread continues after an event loop has ended during a call") {
    std::promise<void> has_ended;
    auto thread = start([ended = has_ended.get_future().share(), count = 0]() mutable {
        ended.wait();
        return ++count;
    });
    auto first = std::make_unique<Caller>(thread);
    first->call();
    first->context.poll();
    first.reset();
    has_ended.set_value();
    Caller second(thread);
    second.call();
    second.context.run();
    CHECK(second.results.front().value() == 2);
}

}  // namespace oncegate::store::store_thread_test
