// Tests the batcher: grouping, queue limits, timeouts, backend errors, cancellation and shutdown.
#include "store/batcher.hpp"

#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/cancellation_signal.hpp>

#include "store/connection_pool.hpp"
#include "support/catch.hpp"
#include "support/store/memory_backend.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::batcher_test {
namespace {

using store::StoreError;
using store::WriteResult;
using When = MemoryDatabase::When;
using namespace std::chrono_literals;

StoreError make_error(StoreError::Kind kind, StoreError::Certainty certainty) {
    return StoreError{kind, certainty, "injected error"};
}

/// Starts claims for the IDs [first, first + count). Each result is appended to `results` when it arrives.
void start_claims(Client& client, std::uint32_t first, std::uint32_t count,
                  std::vector<store::StoreResult<store::ClaimOutcome>>& results) {
    for (std::uint32_t number = first; number < first + count; ++number)
        boost::asio::co_spawn(client.io, client.store->execute(make_claim(make_id(number))),
                              [&](const std::exception_ptr& error, store::StoreResult<store::ClaimOutcome> outcome) {
                                  if (!error) results.push_back(std::move(outcome));
                              });
}

using CommandResults = std::vector<store::StoreResult<store::ListDeadLetters::Output>>;

/// Starts `count` commands. Each result is appended to `results` when it arrives.
void start_commands(Client& client, std::uint32_t count, CommandResults& results) {
    for (std::uint32_t number = 0; number < count; ++number)
        boost::asio::co_spawn(client.io, client.store->execute(store::ListDeadLetters{make_id(number)}),
                              [&](const std::exception_ptr& error, CommandResults::value_type outcome) {
                                  if (!error) results.push_back(std::move(outcome));
                              });
}

/// Runs the handlers that are ready, without waiting.
void poll(Client& client) {
    client.io.restart();
    client.io.poll();
}

void run_until(Client& client, const std::function<bool()>& done) {
    client.io.restart();
    while (!done() && client.io.run_one() > 0) {
    }
    REQUIRE(done());
}

TEST_CASE("operations submitted during a batch form the next batch") {
    MemoryDatabase database;
    Client client(database);
    std::vector<store::StoreResult<store::ClaimOutcome>> results;
    database.pause();
    start_claims(client, 0, 1, results);
    client.io.restart();
    client.io.poll();
    start_claims(client, 1, 50, results);
    client.io.poll();
    CHECK(results.empty());
    database.resume();
    run_until(client, [&] { return results.size() == 51; });
    CHECK(database.batches() == 2);
    CHECK(client.observer.largest_batch == 50);
}

TEST_CASE("an exception in the batcher is logged and ends the process") {
    struct FailingObserver final : store::StoreObserver {
        void operation_done(std::string_view, std::chrono::nanoseconds) override {}
        void operation_waited(std::chrono::nanoseconds) override { throw std::bad_alloc(); }
        void batch_done(std::size_t, const store::BackendWork&) override {}
        void on_error(const StoreError&) override {}
    };
    struct FailingBackend final : store::Backend {
        Task<std::vector<store::CallResult>> apply(store::Batch&) override {
            co_return std::vector<store::CallResult>();
        }
        bool is_connected() const override {
            if (std::exchange(is_in_pool, true)) throw std::bad_alloc();
            return true;
        }
        mutable bool is_in_pool = false;
    };
    std::function<std::unique_ptr<store::Backend>()> connect;
    SECTION("in its task") {}
    SECTION("while it starts its task") {
        connect = [] { return std::make_unique<FailingBackend>(); };
    }
    std::array<int, 2> log{};
    REQUIRE(::pipe(log.data()) == 0);
    const auto child = ::fork();
    if (child == 0) {
        ::dup2(log[1], STDERR_FILENO);
        MemoryDatabase database;
        FailingObserver observer;
        boost::asio::io_context io;
        const auto batched =
            store::make_batched_store(io.get_executor(), database, Client::relaxed_limits(), observer, connect);
        boost::asio::co_spawn(io, batched->execute(make_claim(make_id(1))),
                              [](const std::exception_ptr&, const store::StoreResult<store::ClaimOutcome>&) {});
        io.poll();
        ::_exit(0);
    }
    ::close(log[1]);
    int status = 0;
    ::waitpid(child, &status, 0);
    std::array<char, 256> line{};
    CHECK(::read(log[0], line.data(), line.size() - 1) > 0);
    ::close(log[0]);
    CHECK(WEXITSTATUS(status) == 2);
    CHECK(std::string(line.data()) == "oncegate: store batcher aborted by an exception: std::bad_alloc\n");
}

TEST_CASE("the backlog of one client neither delays another client nor fills the queue") {
    MemoryDatabase database;
    store::BatcherLimits limits = Client::relaxed_limits();
    limits.batch_operations = 4;
    limits.queue_operations = 100;
    Client client(database, limits);
    std::vector<std::uint32_t> completed;
    std::size_t refused = 0;
    const auto claim = [&](std::uint32_t number, std::uint16_t sender) {
        auto call = make_claim(make_id(number));
        call.client = async::ClientId{sender};
        boost::asio::co_spawn(client.io, client.store->execute(std::move(call)),
                              [&, number](const std::exception_ptr&, store::StoreResult<store::ClaimOutcome> outcome) {
                                  if (outcome) return completed.push_back(number);
                                  CHECK(outcome.error().lacks_space);  // `store_down: pass` must not forward it.
                                  ++refused;
                              });
    };
    claim(2000, 1);
    run_until(client, [&] { return completed.size() == 1; });
    completed.clear();
    database.pause();
    for (std::uint32_t number = 0; number < 200; ++number) claim(number, 1);
    claim(1000, 2);
    poll(client);
    database.resume();
    run_until(client, [&] { return completed.size() + refused == 201; });
    CHECK(refused >= 100);
    CHECK(std::ranges::find(completed, 1000U) - completed.begin() < 12);
}

TEST_CASE("the batcher limits each batch by operation count and by size") {
    MemoryDatabase database;
    store::BatcherLimits limits;
    SECTION("operations") { limits.batch_operations = 8; }
    SECTION("bytes") { limits.batch_bytes = 8 * 300; }
    Client client(database, limits);
    std::vector<store::StoreResult<store::ClaimOutcome>> results;
    start_claims(client, 0, 30, results);
    run_until(client, [&] { return results.size() == 30; });
    CHECK(client.observer.largest_batch <= 13);
    CHECK(database.batches() >= 3);
}

TEST_CASE("a full store queue rejects operations immediately and reports that they were not applied") {
    MemoryDatabase database;
    store::BatcherLimits limits;
    SECTION("operations") { limits.queue_operations = 5; }
    SECTION("bytes") { limits.queue_bytes = 1500; }
    Client client(database, limits);
    std::vector<store::StoreResult<store::ClaimOutcome>> results;
    database.pause();
    start_claims(client, 0, 30, results);
    client.io.restart();
    client.io.poll();
    REQUIRE_FALSE(results.empty());
    for (const auto& result : results) {
        REQUIRE(result.has_error());
        CHECK(result.error().kind == StoreError::Kind::overloaded);
        CHECK(result.error().certainty == StoreError::Certainty::not_applied);
    }
    const auto rejected = results.size();
    database.resume();
    run_until(client, [&] { return results.size() == 30; });
    CHECK(database.records() == 30 - rejected);
}

TEST_CASE("operations on the same record are applied in queue order") {
    MemoryDatabase database;
    Client client(database);
    const auto claim = make_claim(make_id(1));
    std::vector<std::string> order;
    const auto log_result = [&](const char* name) {
        return [&order, name](const std::exception_ptr&, const auto& outcome) {
            order.emplace_back(
                name + std::string(outcome.has_value() && *outcome == WriteResult::applied ? " applied" : " stale"));
        };
    };
    const auto log_claim = [&](const std::exception_ptr&, const store::StoreResult<store::ClaimOutcome>&) {
        order.emplace_back("claim");
    };
    boost::asio::co_spawn(client.io, client.store->execute(claim), log_claim);
    store::Renew renew;
    renew.token = make_token(claim);
    boost::asio::co_spawn(client.io, client.store->execute(renew), log_result("renew"));
    boost::asio::co_spawn(client.io, client.store->execute(make_completion(make_token(claim), "x")),
                          log_result("complete"));
    boost::asio::co_spawn(client.io, client.store->execute(renew), log_result("renew"));
    run_until(client, [&] { return order.size() == 4; });
    CHECK(order == std::vector<std::string>{"claim", "renew applied", "complete applied", "renew stale"});
}

TEST_CASE("a store error affects only the operation that failed") {
    MemoryDatabase database;
    Client client(database);
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    const auto certainty = GENERATE(StoreError::Certainty::not_applied, StoreError::Certainty::uncertain);
    const auto when = certainty == StoreError::Certainty::uncertain ? When::after_applying : When::before_applying;
    database.fail_next(make_error(StoreError::Kind::timeout, certainty), when, "complete");

    require_claimed(client.claim(make_claim(make_id(2))));
    const auto failed = client.complete(make_completion(make_token(claim), "x"));
    REQUIRE(failed.has_error());
    CHECK(failed.error().certainty == certainty);
    CHECK(client.observer.errors == 1);
    CHECK_FALSE(client.store->reachable());
    CHECK(write_status(client.complete(make_completion(make_token(claim), "x"))) == WriteResult::applied);
    CHECK(client.store->reachable());
}

TEST_CASE("reachable() is initially false and then reports whether the last call reached the database") {
    MemoryDatabase database;
    Client client(database);
    CHECK_FALSE(client.store->reachable());
    CHECK(client.probe().has_value());
    CHECK(client.store->reachable());
    database.fail_always(make_error(StoreError::Kind::unreachable, StoreError::Certainty::not_applied));
    CHECK(client.probe().error().detail == "injected error");
    CHECK_FALSE(client.store->reachable());
    CHECK(client.reap(1).has_error());
    database.recover();
    CHECK(reaped_count(client.reap(1)) == 0);
    CHECK(client.store->reachable());
}

TEST_CASE("a failed background command does not mark the store as unreachable") {
    MemoryDatabase database;
    store::BatcherLimits limits;
    limits.operation_timeout = 300ms;
    Client client(database, limits);
    require_claimed(client.claim(make_claim(make_id(1))));
    SECTION("error") { database.fail_always(make_error(StoreError::Kind::timeout, StoreError::Certainty::uncertain)); }
    SECTION("no response") { database.pause(); }
    CHECK(client.reap(1).has_error());
    CHECK(run(client.io, client.store->execute(store::CountRecords{})).has_error());
    CHECK(run(client.io, client.store->execute(store::ListRecords{})).has_error());
    CHECK(client.store->reachable());
    CHECK(client.probe().has_error());
    CHECK_FALSE(client.store->reachable());
    database.resume();
    poll(client);
}

TEST_CASE("commands and operations share one queue limit") {
    MemoryDatabase database;
    store::BatcherLimits limits;
    limits.queue_operations = 5;
    Client client(database, limits);
    std::vector<store::StoreResult<store::ClaimOutcome>> claims;
    CommandResults commands;
    database.pause();
    start_claims(client, 0, 1, claims);
    poll(client);
    start_claims(client, 1, 2, claims);
    start_commands(client, 10, commands);
    start_claims(client, 3, 1, claims);
    poll(client);

    REQUIRE(commands.size() == 7);
    for (const auto& result : commands) {
        REQUIRE(result.has_error());
        CHECK(result.error().kind == StoreError::Kind::overloaded);
        CHECK(result.error().certainty == StoreError::Certainty::not_applied);
    }
    REQUIRE(claims.size() == 1);
    CHECK(claims.front().error().kind == StoreError::Kind::overloaded);
    database.resume();
    run_until(client, [&] { return claims.size() == 4 && commands.size() == 10; });
    CHECK(database.call_count("list_dead_letters") == 3);
}

TEST_CASE("the size of a note counts towards the queue limit") {
    MemoryDatabase database;
    store::BatcherLimits limits;
    limits.queue_bytes = 1000;
    Client client(database, limits);
    store::Reschedule command;
    command.schedule.cause.note.assign(600, 'x');
    for (int round = 0; round < 2; ++round) CHECK(client.execute(command) == WriteResult::stale);
    command.schedule.cause.note.assign(1001, 'x');
    const auto result = run(client.io, client.store->execute(command));
    REQUIRE(result.has_error());
    CHECK(result.error().kind == StoreError::Kind::overloaded);
}

TEST_CASE("the timeout applies to both queued and running commands") {
    MemoryDatabase database;
    store::BatcherLimits limits;
    limits.operation_timeout = 500ms;
    Client client(database, limits);
    CommandResults running;
    CommandResults queued;
    database.pause();
    const auto start = std::chrono::steady_clock::now();
    start_commands(client, 1, running);
    poll(client);
    start_commands(client, 1, queued);
    run_until(client, [&] { return running.size() == 1 && queued.size() == 1; });

    CHECK(std::chrono::steady_clock::now() - start >= 500ms);
    CHECK(running.front().error().kind == StoreError::Kind::timeout);
    CHECK(running.front().error().certainty == StoreError::Certainty::uncertain);
    CHECK(queued.front().error().kind == StoreError::Kind::timeout);
    CHECK(queued.front().error().certainty == StoreError::Certainty::not_applied);
    database.resume();
    CHECK(client.probe().has_value());
    CHECK(database.call_count("list_dead_letters") == 1);
    CHECK(client.observer.errors == 2);
}

TEST_CASE("commands are reported to the observer like operations") {
    MemoryDatabase database;
    Client client(database);
    require_claimed(client.claim(make_claim(make_id(1))));
    client.execute(store::FindAdjacentRequests{});
    database.fail_next(make_error(StoreError::Kind::rejected, StoreError::Certainty::not_applied),
                       When::before_applying);
    CHECK(client.reap(1).has_error());
    using Counts = std::map<std::string_view, std::size_t>;
    CHECK(client.observer.done == Counts{{"claim", 1}, {"find_earlier_request", 1}, {"reap", 1}});
    CHECK(client.observer.started == 3);
    CHECK(client.observer.errors == 1);
}

TEST_CASE("a backlog of operations does not limit commands to one per batch") {
    MemoryDatabase database;
    store::BatcherLimits limits = Client::relaxed_limits();
    limits.batch_operations = 1;
    Client client(database, limits);
    std::vector<store::StoreResult<store::ClaimOutcome>> claims;
    CommandResults commands;
    database.pause();
    start_claims(client, 0, 100, claims);
    start_commands(client, 100, commands);
    poll(client);
    database.resume();
    run_until(client, [&] { return commands.size() == 100; });
    CHECK(claims.size() < 50);
    run_until(client, [&] { return claims.size() == 100; });
}

TEST_CASE("an operation does not wait for a backlog of slow commands") {
    MemoryDatabase database;
    Client client(database);
    std::vector<store::StoreResult<store::ClaimOutcome>> claims;
    CommandResults commands;
    database.pause();
    start_commands(client, 100, commands);
    poll(client);
    start_claims(client, 0, 1, claims);
    client.io.run_for(50ms);  // the duration of the first command
    database.resume();
    run_until(client, [&] { return claims.size() == 1; });
    CHECK(commands.size() == 1);
    run_until(client, [&] { return commands.size() == 100; });
}

TEST_CASE("commands leave one connection for operations") {
    MemoryDatabase database;
    store::BatcherLimits limits = Client::relaxed_limits();
    limits.connections = 3;
    Client client(database, limits);
    std::vector<store::StoreResult<store::ClaimOutcome>> claims;
    CommandResults commands;
    database.pause();
    start_commands(client, 10, commands);
    poll(client);
    CHECK(database.blocked_calls() == 2);
    start_claims(client, 0, 1, claims);
    poll(client);
    CHECK(database.blocked_calls() == 3);
    database.resume();
    run_until(client, [&] { return claims.size() == 1 && commands.size() == 10; });
}

TEST_CASE("the next batch starts on another connection while a slow one is running") {
    MemoryDatabase database;
    store::BatcherLimits limits = Client::relaxed_limits();
    limits.connections = 2;
    Client client(database, limits);
    std::vector<store::StoreResult<store::ClaimOutcome>> claims;
    database.pause();
    start_claims(client, 0, 1, claims);
    poll(client);
    start_claims(client, 1, 39, claims);
    run_until(client, [&] { return database.blocked_calls() == 2; });
    database.resume();
    run_until(client, [&] { return claims.size() == 40; });
}

TEST_CASE("each slow batch lengthens the wait of the next one, unless that batch is full") {
    using namespace std::chrono_literals;
    MemoryDatabase database;
    boost::asio::io_context io;
    store::ConnectionPool pool(8, [&] { return database.connect(io.get_executor()); });
    const store::Instant start{1h};
    pool.start_batch(1000, start);
    const auto after_one = pool.next_batch_at(false);
    pool.start_batch(1000, start);
    CHECK(pool.next_batch_at(false) > after_one);
    CHECK(pool.next_batch_at(true) == after_one);
}

TEST_CASE("a locked call is retried, and later calls for its record wait for it") {
    MemoryDatabase database;
    Client client(database);
    const auto claim = make_claim(make_id(1));
    database.fail_next(make_error(StoreError::Kind::locked, StoreError::Certainty::not_applied), When::before_applying,
                       "claim", 3);
    boost::asio::co_spawn(client.io, client.store->execute(claim), [](const std::exception_ptr&, const auto&) {});
    CHECK(write_status(client.complete(make_completion(make_token(claim), "x"))) == WriteResult::applied);
    CHECK(database.call_count("claim") == 4);
    CHECK(client.observer.errors == 0);
}

TEST_CASE("calls for a record that stays locked do not report an outage") {
    MemoryDatabase database;
    store::BatcherLimits limits;
    limits.operation_timeout = 1s;
    Client client(database, limits);
    database.fail_always(make_error(StoreError::Kind::locked, StoreError::Certainty::not_applied));
    std::vector<store::StoreResult<store::ClaimOutcome>> results;
    for (int copy = 0; copy < 3; ++copy) start_claims(client, 0, 1, results);
    run_until(client, [&] { return results.size() == 3; });
    for (const auto& result : results) CHECK(result.error().kind == StoreError::Kind::locked);
    CHECK(client.store->reachable());
    database.recover();
    require_claimed(client.claim(make_claim(make_id(0))));
}

TEST_CASE("a call that times out in the queue behind a locked batch does not report an outage") {
    MemoryDatabase database;
    store::BatcherLimits limits;
    limits.operation_timeout = 1s;
    limits.batch_operations = 1;
    Client client(database, limits);
    // The lock must last, because a busy machine can retry the first claim before it runs the second.
    database.fail_always(make_error(StoreError::Kind::locked, StoreError::Certainty::not_applied));
    database.before_takeover([&] { database.pause(); });
    database.pause();
    std::vector<store::StoreResult<store::ClaimOutcome>> results;
    start_claims(client, 0, 1, results);
    auto takeover = make_claim(make_id(1));
    takeover.take_over_unknown = true;
    boost::asio::co_spawn(client.io, client.store->execute(takeover), [](const std::exception_ptr&, auto) {});
    start_claims(client, 2, 3, results);
    poll(client);
    database.resume();  // The first claim meets the lock, and the database then stalls after the second.
    run_until(client, [&] { return results.size() == 4; });
    database.resume();
    for (const auto& result : results) {
        REQUIRE(result.has_error());
        CHECK(result.error().kind == StoreError::Kind::locked);
    }
}

TEST_CASE("the timeout applies to both queued and running operations") {
    MemoryDatabase database;
    store::BatcherLimits limits;
    // Short enough to wait for, but long enough for the claims that must succeed to finish on a busy machine.
    limits.operation_timeout = 1s;
    Client client(database, limits);
    require_claimed(client.claim(make_claim(make_id(1))));
    database.pause();
    std::vector<store::StoreResult<store::ClaimOutcome>> in_batch;
    const auto start = std::chrono::steady_clock::now();
    start_claims(client, 2, 1, in_batch);
    client.io.restart();
    client.io.poll();
    std::vector<store::StoreResult<store::ClaimOutcome>> waiting;
    start_claims(client, 5, 4, waiting);
    run_until(client, [&] { return in_batch.size() == 1 && waiting.size() == 4; });

    CHECK(std::chrono::steady_clock::now() - start >= 1s);
    REQUIRE(in_batch.front().has_error());
    CHECK(in_batch.front().error().kind == StoreError::Kind::timeout);
    CHECK(in_batch.front().error().certainty == StoreError::Certainty::uncertain);
    for (const auto& result : waiting) {
        REQUIRE(result.has_error());
        CHECK(result.error().kind == StoreError::Kind::timeout);
        CHECK(result.error().certainty == StoreError::Certainty::not_applied);
    }
    CHECK(client.observer.errors == 5);
    CHECK_FALSE(client.store->reachable());

    // The running claim is applied despite its timeout. The queued claims are discarded.
    database.resume();
    require_claimed(client.claim(make_claim(make_id(100))));
    CHECK(client.store->reachable());
    CHECK(client.observer.errors == 5);
    CHECK(database.records() == 3);
}

TEST_CASE("releasing a key runs after an earlier claim of that key even if the claim timed out") {
    MemoryDatabase database;
    store::BatcherLimits limits;
    limits.operation_timeout = 500ms;
    Client client(database, limits);
    const auto claim = make_claim(make_id(1));
    database.pause();
    REQUIRE(client.claim(claim).has_error());
    std::optional<store::StoreResult<WriteResult>> released;
    boost::asio::co_spawn(client.io, client.store->execute(store::Release{make_token(claim, 0)}),
                          [&](const std::exception_ptr&, store::StoreResult<WriteResult> outcome) {
                              released.emplace(std::move(outcome));
                          });
    client.io.restart();
    client.io.poll();
    REQUIRE_FALSE(released);
    CHECK(database.records() == 0);
    database.resume();
    run_until(client, [&] { return released.has_value(); });
    CHECK(write_status(*released) == WriteResult::applied);
    CHECK(database.call_count("claim") == 1);
    CHECK(database.records() == 0);
}

TEST_CASE("timed-out operations free their queue capacity") {
    MemoryDatabase database;
    store::BatcherLimits limits;
    // Short enough to wait for, but long enough for the claims that must succeed to finish on a busy machine.
    limits.operation_timeout = 1s;
    limits.queue_operations = 5;
    limits.queue_bytes = 5000;
    Client client(database, limits);
    database.pause();
    std::vector<store::StoreResult<store::ClaimOutcome>> results;
    start_claims(client, 0, 1, results);
    client.io.restart();
    client.io.poll();
    start_claims(client, 1, 5, results);
    run_until(client, [&] { return results.size() == 6; });
    database.resume();
    results.clear();
    start_claims(client, 10, 5, results);
    run_until(client, [&] { return results.size() == 5; });
    for (const auto& result : results) CHECK(result.has_value());
}

TEST_CASE("an idle batcher does not keep the io_context running") {
    MemoryDatabase database;
    store::BatcherLimits limits;
    limits.operation_timeout = std::chrono::hours(1);
    Client client(database, limits);
    require_claimed(client.claim(make_claim(make_id(1))));
    client.io.restart();
    client.io.run_for(std::chrono::seconds(60));
    CHECK(client.io.stopped());
}

TEST_CASE("a cancelled caller returns immediately while its operation still runs") {
    MemoryDatabase database;
    Client client(database);
    boost::asio::cancellation_signal stop;
    bool cancelled = false;
    database.pause();
    boost::asio::co_spawn(
        client.io, client.store->execute(make_claim(make_id(1))),
        boost::asio::bind_cancellation_slot(
            stop.slot(), [&](const std::exception_ptr& error, const store::StoreResult<store::ClaimOutcome>&) {
                cancelled = error != nullptr;
            }));
    client.io.restart();
    client.io.poll();
    stop.emit(boost::asio::cancellation_type::terminal);
    run_until(client, [&] { return cancelled; });
    database.resume();
    CHECK(require_claimed(client.claim(make_claim(make_id(2)))).attempt == 1);
    CHECK(database.records() == 2);
}

TEST_CASE("destroying the batcher fails queued operations and lets the running batch finish") {
    MemoryDatabase database;
    Client client(database);
    std::vector<store::StoreResult<store::ClaimOutcome>> results;
    database.pause();
    start_claims(client, 0, 1, results);
    client.io.restart();
    client.io.poll();
    start_claims(client, 1, 3, results);
    client.io.poll();
    client.store.reset();
    run_until(client, [&] { return results.size() == 3; });
    for (const auto& result : results) {
        REQUIRE(result.has_error());
        CHECK(result.error().certainty == StoreError::Certainty::not_applied);
    }
    database.resume();
    run_until(client, [&] { return results.size() == 4; });
    CHECK(results.back().has_value());
    CHECK(database.records() == 1);
}

TEST_CASE("an io_context can be destroyed while operations are in progress") {
    const auto sut = make_store(GENERATE(values(every_store)));
    std::vector<store::StoreResult<store::ClaimOutcome>> results;
    {
        Client client(sut->database());
        start_claims(client, 0, 200, results);
        client.io.restart();
        client.io.run_for(std::chrono::milliseconds(1));
    }
    Client client(sut->database());
    CHECK(require_claimed(client.claim(make_claim(make_id(1000)))).attempt == 1);
}

}  // namespace
}  // namespace oncegate::test::batcher_test
