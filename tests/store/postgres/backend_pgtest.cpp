// Tests the PostgreSQL backend against a real server that crashes, restarts, hangs or has unusual settings.
#include <algorithm>
#include <thread>

#include "async/task.hpp"
#include "store/postgres/client/handles.hpp"
#include "store/postgres/database.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_store.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::postgres_backend_pgtest {
namespace {

using core::State;
using store::StoreError;
using store::WriteResult;
using namespace std::chrono_literals;
using Clock = std::chrono::steady_clock;

std::unique_ptr<store::Database> open(const PostgresServer& server, std::chrono::milliseconds timeout,
                                      const std::string& schema = "oncegate", const std::string& url = {}) {
    store::DatabaseOptions options;
    options.url = url.empty() ? server.url() : url;
    options.schema = schema;
    options.timeout = timeout;
    return store::open_database(options);
}

/// Returns an unused schema name for the shared server.
std::string new_schema() {
    static int counter = 0;
    return "pgtest_" + std::to_string(++counter);
}

struct ClaimResult {
    std::uint32_t number;
    store::StoreResult<store::ClaimOutcome> outcome;
};

void start_claims(Client& client, std::uint32_t first, std::uint32_t count, std::vector<ClaimResult>& results) {
    for (std::uint32_t number = first; number < first + count; ++number)
        boost::asio::co_spawn(
            client.io, client.store->execute(make_claim(make_id(number))),
            [&results, number](const std::exception_ptr&, store::StoreResult<store::ClaimOutcome> outcome) {
                results.push_back({number, std::move(outcome)});
            });
}

void run_until(Client& client, const std::function<bool()>& done) {
    client.io.restart();
    while (!done() && client.io.run_one() > 0) {
    }
    REQUIRE(done());
}

/// Repeats a claim until it completes without a store error, which shows that the backend has reconnected.
void wait_until_available(Client& client, std::uint32_t number) {
    const auto deadline = Clock::now() + 60s;
    while (!client.claim(make_claim(make_id(number)))) REQUIRE(Clock::now() < deadline);
}

TEST_CASE("after a server crash in mid-batch, every claim returns and successful claims are durable") {
    PostgresServer server;
    const auto database = open(server, 5s);
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    for (std::uint32_t round = 0; round < 3; ++round) {
        std::vector<ClaimResult> results;
        const std::uint32_t first = round * 10'000;
        start_claims(client, first, 3000, results);
        run_until(client, [&] { return results.size() >= 300 * (round + 1); });
        server.kill();
        run_until(client, [&] { return results.size() == 3000; });
        const auto errors =
            std::count_if(results.begin(), results.end(), [](const ClaimResult& result) { return !result.outcome; });
        CHECK(errors > 0);

        server.start();
        wait_until_available(client, first + 9'999);
        for (const auto& [number, outcome] : results) {
            const auto record = client.lookup(make_id(number));
            REQUIRE(record.has_value());
            if (outcome) {
                CHECK(record->has_value());  // a successful claim is durable
            } else if (outcome.error().certainty == StoreError::Certainty::not_applied) {
                CHECK_FALSE(record->has_value());
            }
        }
    }
}

TEST_CASE("after a server crash, each record matches the reported result of its completion") {
    PostgresServer server;
    const auto database = open(server, 5s);
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    std::vector<store::TryClaim> claims;
    for (std::uint32_t number = 0; number < 600; ++number) claims.push_back(make_claim(make_id(number)));
    std::size_t finished = 0;
    for (const auto& claim : claims)
        boost::asio::co_spawn(
            client.io, client.store->execute(claim),
            [&](const std::exception_ptr&, const store::StoreResult<store::ClaimOutcome>&) { ++finished; });
    run_until(client, [&] { return finished == claims.size(); });

    std::vector<std::pair<std::size_t, store::StoreResult<WriteResult>>> results;
    for (std::size_t index = 0; index < claims.size(); ++index)
        boost::asio::co_spawn(
            client.io, client.store->execute(make_completion(make_token(claims[index]), std::string(20'000, 'x'))),
            [&, index](const std::exception_ptr&, store::StoreResult<WriteResult> outcome) {
                results.emplace_back(index, std::move(outcome));
            });
    run_until(client, [&] { return results.size() >= 128; });
    server.kill();
    run_until(client, [&] { return results.size() == claims.size(); });
    server.start();
    wait_until_available(client, 10'000);

    for (const auto& [index, outcome] : results) {
        const auto record = require_record(client.lookup(claims[index].id));
        if (outcome) {
            CHECK(record.state == State::completed);
        } else if (outcome.error().certainty == StoreError::Certainty::not_applied) {
            CHECK(record.state == State::in_flight);
        }
        // Retrying the completion succeeds whether or not the first write was applied.
        CHECK(write_status(client.complete(make_completion(make_token(claims[index]), std::string(20'000, 'x')))) ==
              WriteResult::applied);
    }
}

TEST_CASE("operations fail fast while the server is down, and the backend reconnects automatically") {
    PostgresServer server;
    const auto database = open(server, 1h);  // An operation that waits for this timeout makes the test time out.
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    require_claimed(client.claim(make_claim(make_id(1))));
    server.stop();

    for (std::uint32_t number = 0; number < 200; ++number) {
        const auto outcome = client.claim(make_claim(make_id(10 + number)));
        REQUIRE(outcome.has_error());
        CHECK(outcome.error().kind == StoreError::Kind::unreachable);
        CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
        CHECK_FALSE(client.store->reachable());
    }

    server.start();
    wait_until_available(client, 1000);
    CHECK(client.store->reachable());
    CHECK(require_record(client.lookup(make_id(1))).attempt == 1);
}

TEST_CASE("a server restart between two operations fails neither of them") {
    PostgresServer server;
    const auto database = open(server, 5s);
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    require_claimed(client.claim(make_claim(make_id(1))));
    server.stop();
    server.start();
    CHECK(require_claimed(client.claim(make_claim(make_id(2)))).attempt == 1);
}

TEST_CASE("an operation on a hung server times out, and later operations fail without waiting") {
    PostgresServer server;
    const auto database = open(server, 500ms);
    const auto setup = open(server, 20s);  // Migration and verification must not be subject to the short timeout.
    REQUIRE(setup->migrate().has_value());
    Client client(*database);
    wait_until_available(client, 1);
    server.pause();

    const auto start = Clock::now();
    const auto timed_out = client.claim(make_claim(make_id(2)));
    const auto elapsed = Clock::now() - start;
    REQUIRE(timed_out.has_error());
    CHECK(timed_out.error().kind == StoreError::Kind::timeout);
    CHECK(timed_out.error().certainty == StoreError::Certainty::uncertain);
    CHECK(elapsed >= 500ms);

    // Later operations must not each wait for the full timeout.
    int waits = 0;
    for (std::uint32_t number = 3; number < 60; ++number) {
        const auto sent = Clock::now();
        const auto outcome = client.claim(make_claim(make_id(number)));
        if (Clock::now() - sent >= 500ms) ++waits;
        REQUIRE(outcome.has_error());
        CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
    }
    CHECK(waits < 10);

    server.resume();
    wait_until_available(client, 100);
    // The claim that timed out may or may not have been committed. If its record exists, it must be at attempt 1.
    Client verifier(*setup);
    const auto record = verifier.lookup(make_id(2));
    REQUIRE(record.has_value());
    if (record->has_value()) CHECK((*record)->attempt == 1);
}

TEST_CASE("sending a large batch to a hung server does not block the thread") {
    PostgresServer server;
    const auto database = open(server, 1500ms);
    const auto setup = open(server, 20s);
    REQUIRE(setup->migrate().has_value());
    const auto claim = make_claim(make_id(1));
    require_claimed(Client(*setup).claim(claim));
    Client client(*database);
    wait_until_available(client, 3);
    auto completion = make_completion(make_token(claim), std::string(30U << 20, 'x'));
    server.pause();  // A blocking send would never return.
    const auto outcome = client.complete(std::move(completion));
    CHECK(outcome.has_error());
    server.resume();
    wait_until_available(client, 2);
}

TEST_CASE("the backend reconnects after an administrator terminates its session") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database = open(server, 5s, schema);
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    require_claimed(client.claim(make_claim(make_id(1))));
    server.query("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE application_name = 'oncegate'");
    CHECK(require_claimed(client.claim(make_claim(make_id(2)))).attempt == 1);
}

/// Claims and completes the keys [first, first + count) sequentially.
void claim_and_complete(Client& client, std::uint32_t first, std::uint32_t count) {
    for (std::uint32_t number = first; number < first + count; ++number) {
        const auto claim = make_claim(make_id(number));
        require_claimed(client.claim(claim));
        REQUIRE(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
    }
}

TEST_CASE("statements use indexes even if the tables were tiny when they were analyzed") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database = open(server, 20s, schema);
    REQUIRE(database->migrate().has_value());
    const auto scans = [&](const char* kind) {
        return std::stol(server.query("SELECT sum(" + std::string(kind) +
                                      ") FROM pg_stat_user_tables WHERE schemaname = '" + schema +
                                      "' AND relname = 'records'"));
    };
    claim_and_complete(*std::make_unique<Client>(*database), 0, 3);
    server.query("ANALYZE " + schema + ".records");
    // PostgreSQL may not add a session's table scans to its statistics until the session exits, so wait for the earlier
    // sessions to exit before reading the initial count.
    const auto exit_deadline = Clock::now() + 20s;
    while (server.query("SELECT count(*) FROM pg_stat_activity WHERE application_name = 'oncegate'") != "0")
        REQUIRE(Clock::now() < exit_deadline);
    const auto before = scans("seq_scan");
    claim_and_complete(*std::make_unique<Client>(*database), 3, 30);
    // Wait until the session has reported its statistics.
    const auto deadline = Clock::now() + 60s;
    while (scans("idx_scan") < 30 && Clock::now() < deadline) {
    }
    CHECK(scans("idx_scan") >= 30);
    CHECK(scans("seq_scan") == before);
}

TEST_CASE("connection errors do not contain the password") {
    store::DatabaseOptions options;
    options.url = "postgresql://user:s3cret@127.0.0.1:1/db";
    const auto database = store::open_database(options);
    const auto error = test::error_message(database->check());
    CHECK_FALSE(error.empty());
    CHECK(error.find("s3cret") == std::string::npos);
    CHECK(test::error_message(database->migrate()).find("s3cret") == std::string::npos);
    Client client(*database);
    const auto outcome = client.claim(make_claim(make_id(1)));
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
    CHECK(outcome.error().detail.find("s3cret") == std::string::npos);
}

TEST_CASE("the second host is used if the first is unreachable") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto port = std::to_string(server.port());
    const std::string url =
        "postgresql://postgres@127.0.0.1:1,localhost:" + port + "/postgres?target_session_attrs=read-write";
    const auto database = open(server, 5s, schema, url);
    CHECK(database->migrate().has_value());
    Client client(*database);
    CHECK(require_claimed(client.claim(make_claim(make_id(1)))).attempt == 1);
}

TEST_CASE("claims fail and are reported as not applied while PostgreSQL is read-only") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database = open(server, 5s, schema, server.url() + "?target_session_attrs=read-write");
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    require_claimed(client.claim(make_claim(make_id(1))));
    server.query("ALTER DATABASE postgres SET default_transaction_read_only = on");
    server.query("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE application_name = 'oncegate'");
    const auto outcome = client.claim(make_claim(make_id(2)));
    CHECK(outcome.has_error());
    if (!outcome) CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
    server.query("BEGIN READ WRITE; ALTER DATABASE postgres RESET default_transaction_read_only; COMMIT");
    wait_until_available(client, 2);
}

TEST_CASE("a probe succeeds without leaving a record") {
    const auto sut = make_store(Kind::postgres);
    Client client(sut->database());
    for (int round = 0; round < 2; ++round) CHECK(client.probe().has_value());
    CHECK(client.store->reachable());
    CHECK(store_query("SELECT count(*) FROM " + sut->schema() + ".records") == "0");
    require_claimed(client.claim(make_claim(make_id(1))));  // The rollback must not affect later transactions.
    CHECK(store_query("SELECT count(*) FROM " + sut->schema() + ".records") == "1");
}

/// Grants `privilege` on the tables of the store and of its partitions.
static void grant_on_tables(const TemporarySchema& schema, const std::string& privilege, const TemporaryRole& role) {
    const auto names =
        schema.query("SELECT array_to_string(partition_schemas() || '" + schema.name() + "'::text, ',')");
    schema.query("GRANT USAGE ON SCHEMA " + names + " TO " + role.name());
    schema.query("GRANT " + privilege + " ON ALL TABLES IN SCHEMA " + names + " TO " + role.name());
}

TEST_CASE("a probe fails if the database can be read but cannot run a claim") {
    const TemporaryRole reader;
    const TemporarySchema schema;
    REQUIRE(error_message(schema.open()->migrate()) == "");
    grant_on_tables(schema, "SELECT", reader);
    const bool is_read_only = GENERATE(true, false);
    // By default, the store does not connect to a read-only server at all.
    const auto read_only_url = store_url_with("default_transaction_read_only", "on") + "&target_session_attrs=any";
    const auto database = schema.open(is_read_only ? read_only_url : reader.url());
    Client client(*database);
    REQUIRE(is_absent(client.lookup(make_id(1))));
    const auto probe = client.probe();
    REQUIRE(probe.has_error());
    CAPTURE(probe.error().detail);
    CHECK(probe.error().detail.find(is_read_only ? "SQLSTATE 25006" : "SQLSTATE 42501") != std::string::npos);
    // A cluster counts as reachable while any node responds, and its coordinator runs no claims.
    CHECK(client.store->reachable() == store_is_distributed());
    CHECK(schema.query("SELECT count(*) FROM records") == "0");
}

TEST_CASE("a probe fails if a key can be claimed but its response cannot be recorded") {
    const TemporaryRole proxy;
    const TemporarySchema schema;
    REQUIRE(error_message(schema.open()->migrate()) == "");
    grant_on_tables(schema, "ALL", proxy);
    const auto database = schema.open(proxy.url());
    Client client(*database);
    REQUIRE(client.probe().has_value());
    schema.query("SELECT in_each_partition('REVOKE INSERT ON responses FROM " + proxy.name() + "')");
    CHECK(client.probe().has_error());
}

TEST_CASE("claims use read committed even if the default isolation level is higher") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database =
        open(server, 20s, schema, server.url() + "?options=-cdefault_transaction_isolation%3Dserializable");
    REQUIRE(error_message(database->migrate()) == "");
    CHECK(error_message(database->check()) == "");
    server.query("ALTER TABLE " + schema +
                 ".records ADD CHECK (current_setting('transaction_isolation') = 'read committed')");
    Client client(*database);
    claim_and_complete(client, 1, 2);
}

TEST_CASE("commits are durable even if synchronous_commit is off by default") {
    PostgresServer server({"synchronous_commit = off", "wal_writer_delay = 10s"});
    const auto database = open(server, 5s);
    REQUIRE(database->migrate().has_value());
    server.query("SELECT pg_switch_wal()");
    Client client(*database);
    for (std::uint32_t number = 0; number < 20; ++number) require_claimed(client.claim(make_claim(make_id(number))));
    server.kill();
    server.start();
    wait_until_available(client, 100);
    for (std::uint32_t number = 0; number < 20; ++number)
        CHECK(require_record(client.lookup(make_id(number))).attempt == 1);
}

TEST_CASE("a batch waits for a lock on a table instead of searching for a locked record") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database = open(server, 60s, schema);
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    require_claimed(client.claim(make_claim(make_id(100))));
    store::PgConn holder(PQconnectdb(server.url().c_str()));
    const store::PgResult locked(PQexec(holder.get(), ("BEGIN; LOCK " + schema + ".records IN SHARE MODE").c_str()));
    REQUIRE(PQresultStatus(locked.get()) == PGRES_COMMAND_OK);

    std::vector<ClaimResult> results;
    start_claims(client, 0, 8, results);
    const auto deadline = Clock::now() + 60s;
    client.io.restart();
    while (server.query("SELECT 1 FROM pg_locks WHERE waitstart < now() - interval '50 ms'").empty()) {
        REQUIRE(Clock::now() < deadline);
        client.io.poll();
    }
    holder.reset();
    run_until(client, [&] { return results.size() == 8; });
    for (const auto& result : results) require_claimed(result.outcome);
}

TEST_CASE("an operation that the database rejects does not fail the rest of its batch") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database = open(server, 20s, schema);
    REQUIRE(database->migrate().has_value());
    server.query("ALTER TABLE " + schema + ".responses ADD CHECK (length(body) < 1000)");
    Client client(*database);
    std::vector<store::TryClaim> claims;
    for (std::uint32_t number = 0; number < 8; ++number) {
        claims.push_back(make_claim(make_id(number)));
        require_claimed(client.claim(claims.back()));
    }
    std::vector<std::optional<store::StoreResult<WriteResult>>> results(claims.size());
    for (std::size_t index = 0; index < claims.size(); ++index) {
        const std::string body(index == 3 ? 2000U : 10U, 'x');
        boost::asio::co_spawn(client.io, client.store->execute(make_completion(make_token(claims[index]), body)),
                              [&, index](const std::exception_ptr&, store::StoreResult<WriteResult> outcome) {
                                  results[index].emplace(std::move(outcome));
                              });
    }
    run_until(client, [&] {
        return std::all_of(results.begin(), results.end(), [](const auto& result) { return result.has_value(); });
    });
    for (std::size_t index = 0; index < results.size(); ++index) {
        if (index == 3) {
            REQUIRE(results[index]->has_error());
            CHECK(results[index]->error().kind == StoreError::Kind::rejected);
            CHECK(results[index]->error().certainty == StoreError::Certainty::not_applied);
        } else {
            CHECK(write_status(*results[index]) == WriteResult::applied);
        }
    }
    CHECK(client.observer.largest_batch >= 4);  // confirms that the operations were batched
}

TEST_CASE("in a retry storm, a batch needs one round trip and new keys can still be claimed") {
    auto& server = PostgresServer::shared();
    const auto database = open(server, 20s, new_schema());
    REQUIRE(database->migrate().has_value());
    boost::asio::io_context io;
    const auto backend = database->connect(io.get_executor());
    constexpr std::uint32_t keys = 8;
    std::uint64_t round_trips = 0;  // used by the last batch
    const auto claim_from = [&](std::uint32_t first) {
        store::Batch batch;
        for (std::uint32_t number = first; number < first + keys; ++number)
            batch.emplace_back(make_claim(make_id(number)));
        const auto before = backend->work().round_trips;
        auto results = run(io, backend->apply(batch));
        round_trips = backend->work().round_trips - before;
        return results;
    };
    const auto count_claimed = [](const std::vector<store::CallResult>& results) {
        return std::count_if(results.begin(), results.end(), [](const auto& result) {
            return std::holds_alternative<store::Claimed>(std::get<store::ClaimOutcome>(result));
        });
    };
    CHECK(count_claimed(claim_from(0)) == keys);
    CHECK(count_claimed(claim_from(0)) == 0);
    CHECK(round_trips == 2);  // an insert followed by a lookup
    CHECK(count_claimed(claim_from(0)) == 0);
    CHECK(round_trips == 1);
    CHECK(count_claimed(claim_from(keys / 2)) == keys / 2);
    CHECK(count_claimed(claim_from(keys * 2)) == keys);
    // Now that keys are new again, the backend inserts them without looking them up first.
    CHECK(round_trips == 1);
}

TEST_CASE("an expiry cleanup step that times out does not cause claims to fail") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database = open(server, 4s, schema);
    REQUIRE(database->migrate().has_value());
    store::BatcherLimits limits;
    limits.operation_timeout = 4s;  // The locked step is retried for this long.
    Client client(*database, limits);
    require_claimed(client.claim(make_claim(make_id(1))));
    const store::PgConn other(PQconnectdb(server.url().c_str()));
    const auto lock = "BEGIN; LOCK TABLE " + schema + ".chunks";
    const store::PgResult locked(PQexec(other.get(), lock.c_str()));
    REQUIRE(PQresultStatus(locked.get()) == PGRES_COMMAND_OK);

    const auto step = client.reap(10);
    REQUIRE(step.has_error());
    CHECK(step.error().kind == StoreError::Kind::locked);
    CHECK(client.store->reachable());
    CHECK(require_claimed(client.claim(make_claim(make_id(2)))).attempt == 1);
}

TEST_CASE("concurrent takeovers and completions by many instances do not deadlock") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    REQUIRE(open(server, 20s, schema)->migrate().has_value());
    const auto before = server.query("SELECT deadlocks FROM pg_stat_database WHERE datname = 'postgres'");
    std::atomic<int> errors = 0;
    {
        std::vector<std::jthread> threads;
        for (int number = 0; number < 6; ++number) {
            threads.emplace_back([&] {
                const auto database = open(server, 20s, schema);
                Client client(*database);
                for (int round = 0; round < 10; ++round) {
                    std::size_t pending = 60;
                    const auto process_key = [&](std::uint32_t id) -> Task<void> {
                        auto claim = make_claim(make_id(id));
                        claim.lease = 1ms;
                        claim.ttl = 20ms;
                        claim.take_over_unknown = true;
                        const auto outcome = co_await client.store->execute(claim);
                        if (!outcome) ++errors;
                        if (outcome && std::holds_alternative<store::Claimed>(*outcome)) {
                            const auto token = make_token(claim, std::get<store::Claimed>(*outcome).attempt);
                            auto completion = make_completion(token, "x");
                            const auto result = co_await client.store->execute(std::move(completion));
                            if (!result) ++errors;
                        }
                        --pending;
                    };
                    for (std::uint32_t id = 0; id < 60; ++id)
                        boost::asio::co_spawn(client.io, process_key((id * 7 + static_cast<std::uint32_t>(round)) % 60),
                                              [](const std::exception_ptr&) {});
                    client.io.restart();
                    while (pending > 0) client.io.run_one();
                    const auto reaped = client.reap(20);
                    if (!reaped) ++errors;
                }
            });
        }
    }
    CHECK(errors == 0);
    CHECK(server.query("SELECT deadlocks FROM pg_stat_database WHERE datname = 'postgres'") == before);
}

}  // namespace
}  // namespace oncegate::test::postgres_backend_pgtest
