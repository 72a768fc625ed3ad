// Tests behavior specific to the SQLite backend: file permissions, migrations and lock contention.
#include <sys/stat.h>

#include <atomic>
#include <filesystem>
#include <thread>

#include "store/sqlite/connection.hpp"
#include "store/sqlite/database.hpp"
#include "store/sqlite/file_lock.hpp"
#include "support/catch.hpp"
#include "support/store/stores.hpp"
#include "support/temporary_directory.hpp"

namespace oncegate::test::sqlite_backend_test {
namespace {

namespace fs = std::filesystem;
using store::StoreError;
using namespace std::chrono_literals;

std::unique_ptr<store::Database> open(const fs::path& file, std::chrono::milliseconds timeout = 2s) {
    store::DatabaseOptions options;
    options.url = "sqlite:" + file.string();
    options.timeout = timeout;
    return store::open_database(options);
}

mode_t file_mode(const fs::path& path) {
    struct stat status{};
    REQUIRE(::stat(path.c_str(), &status) == 0);
    return status.st_mode & 0777U;
}

TEST_CASE("the database, WAL and shared memory files have mode 0600") {
    const TemporaryDirectory directory;
    const auto old_mask = ::umask(0);
    const auto database = open(directory.path() / "a.db");
    CHECK(database->migrate().has_value());
    Client client(*database);
    require_claimed(client.claim(make_claim(make_id(1))));
    ::umask(old_mask);
    CHECK(file_mode(directory.path() / "a.db") == 0600U);
    CHECK(file_mode(directory.path() / "a.db-wal") == 0600U);
    CHECK(file_mode(directory.path() / "a.db-shm") == 0600U);
}

TEST_CASE("the measured size includes every committed write") {
    const TemporaryDirectory directory;
    const auto database = open(directory.path() / "a.db");
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    for (std::uint32_t count = 1; count <= 10; ++count) {
        auto claim = make_claim(make_id(count));
        claim.summary = std::string(100'000, 'x');
        require_claimed(client.claim(claim));
        CHECK(client.execute(store::CountRecords{}).value().used_bytes >= std::int64_t{100'000} * count);
    }
}

TEST_CASE("the error for a missing directory includes its path") {
    const TemporaryDirectory directory;
    const auto database = open(directory.path() / "none" / "a.db");
    const auto error = test::error_message(database->migrate());
    CHECK(error.find((directory.path() / "none").string() + " does not exist") != std::string::npos);
    CHECK(test::error_message(database->check()) == error);
    Client client(*database);
    const auto outcome = client.claim(make_claim(make_id(1)));
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().kind == StoreError::Kind::unreachable);
    CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("a new SQLite database requires a migration, which is safe to repeat") {
    const TemporaryDirectory directory;
    const auto database = open(directory.path() / "a.db");
    CHECK(test::error_message(database->check()).starts_with("the store has no schema: if it had one, restore it"));
    Client client(*database);
    CHECK(client.claim(make_claim(make_id(1))).has_error());
    CHECK(database->migrate().has_value());
    CHECK(database->check().has_value());
    require_claimed(client.claim(make_claim(make_id(1))));
    CHECK(database->migrate().has_value());
    CHECK(require_record(client.lookup(make_id(1))).attempt == 1);
}

TEST_CASE("concurrent SQLite migrations all succeed") {
    const TemporaryDirectory directory;
    std::vector<std::string> errors(4);
    {
        std::vector<std::jthread> threads;
        for (auto& error : errors) {
            threads.emplace_back([&] { error = test::error_message(open(directory.path() / "a.db", 20s)->migrate()); });
        }
    }
    for (const auto& error : errors) CHECK(error.empty());
    CHECK(open(directory.path() / "a.db")->check().has_value());
}

TEST_CASE("the printed migration SQL creates a valid SQLite schema") {
    const TemporaryDirectory directory;
    const auto database = open(directory.path() / "a.db");
    REQUIRE(store::prepare_file(directory.path() / "a.db").has_value());
    auto connection = store::SqliteConnection::open(directory.path() / "a.db", 2s);
    REQUIRE(connection.has_value());
    CHECK(connection->run(database->migration_sql().c_str()) == SQLITE_OK);
    CHECK(database->check().has_value());
}

TEST_CASE("an SQLite schema from a much newer release is rejected") {
    const TemporaryDirectory directory;
    const auto database = open(directory.path() / "a.db");
    REQUIRE(database->migrate().has_value());
    auto connection = store::SqliteConnection::open(directory.path() / "a.db", 2s);
    REQUIRE(connection->run("INSERT INTO schema_migrations VALUES (999, 'future', 0)") == SQLITE_OK);
    CHECK(test::error_message(database->check()).find("newer oncegate") != std::string::npos);
    CHECK(test::error_message(database->migrate()).find("newer oncegate") != std::string::npos);
}

TEST_CASE("an SQLite file whose version precedes the first migration is refused") {
    const TemporaryDirectory directory;
    const auto database = open(directory.path() / "a.db");
    REQUIRE(database->migrate().has_value());
    auto connection = store::SqliteConnection::open(directory.path() / "a.db", 2s);
    REQUIRE(
        connection->run("DELETE FROM schema_migrations WHERE version > 20; UPDATE schema_migrations SET version = 9") ==
        SQLITE_OK);
    CHECK(test::error_message(database->migrate()).find("migrates only version 20 or later") != std::string::npos);
}

TEST_CASE("a claim times out while another connection holds the write lock") {
    const TemporaryDirectory directory;
    const auto database =
        open(directory.path() / "a.db", 1s);  // The timeout also applies to the claims that must succeed.
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    require_claimed(client.claim(make_claim(make_id(1))));
    auto other = store::SqliteConnection::open(directory.path() / "a.db", 2s);
    REQUIRE(other->run("BEGIN IMMEDIATE") == SQLITE_OK);

    const auto outcome = client.claim(make_claim(make_id(2)));
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().kind == StoreError::Kind::timeout);
    CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
    CHECK(require_record(client.lookup(make_id(1))).attempt == 1);

    REQUIRE(other->run("ROLLBACK") == SQLITE_OK);
    CHECK(require_claimed(client.claim(make_claim(make_id(2)))).attempt == 1);
}

/// A clock that blocks its caller until release() is called, to simulate a slow transaction.
class BlockingClock {
 public:
    std::int64_t now_ms() {
        called_.store(true);
        called_.notify_all();
        released_.wait(false);
        return base::unix_time_ms();
    }
    void wait_for_call() { called_.wait(false); }
    void release() {
        released_.store(true);
        released_.notify_all();
    }

 private:
    std::atomic<bool> called_ = false;
    std::atomic<bool> released_ = false;
};

TEST_CASE("an operation that times out while waiting for the writer is never applied") {
    const TemporaryDirectory directory;
    BlockingClock clock;
    const auto path = (directory.path() / "a.db").string();
    const auto database = store::open_sqlite_database(path, 1s, [&] { return clock.now_ms(); });
    REQUIRE(database->migrate().has_value());
    Client slow(*database);
    bool claimed = false;
    boost::asio::co_spawn(slow.io, slow.store->execute(make_claim(make_id(1))),
                          [&](const std::exception_ptr&, const store::StoreResult<store::ClaimOutcome>& outcome) {
                              claimed = outcome.has_value();
                          });
    slow.io.poll();
    clock.wait_for_call();

    store::BatcherLimits limits;
    limits.operation_timeout = 1200ms;
    Client waiting(*database, limits);
    const auto outcome = waiting.claim(make_claim(make_id(2)));
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().kind == StoreError::Kind::timeout);
    clock.release();

    slow.io.restart();
    while (!claimed && slow.io.run_one() > 0) {
    }
    CHECK(claimed);
    CHECK(require_record(slow.lookup(make_id(1))).attempt == 1);
    CHECK(is_absent(slow.lookup(make_id(2))));
}

TEST_CASE("a claim survives reopening the database") {
    const TemporaryDirectory directory;
    {
        const auto database = open(directory.path() / "a.db");
        REQUIRE(database->migrate().has_value());
        Client client(*database);
        require_claimed(client.claim(make_claim(make_id(1))));
    }
    const auto next = open(directory.path() / "a.db");
    Client client(*next);
    CHECK(require_existing(client.claim(make_claim(make_id(1)))).state == core::State::in_flight);
}

TEST_CASE("a corrupt record does not affect lookups of other records") {
    const TemporaryDirectory directory;
    const auto database = open(directory.path() / "a.db");
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    for (std::uint32_t number = 0; number < 2; ++number) {
        const auto claim = make_claim(make_id(number));
        require_claimed(client.claim(claim));
        REQUIRE(write_status(client.complete(make_completion(make_token(claim), "body"))) ==
                store::WriteResult::applied);
    }
    auto other = store::SqliteConnection::open(directory.path() / "a.db", 2s);
    REQUIRE(other->run("UPDATE responses SET head = x'00' WHERE number = 1") == SQLITE_OK);

    const auto corrupt = client.lookup(make_id(0));
    REQUIRE(corrupt.has_error());
    CHECK(corrupt.error().kind == StoreError::Kind::unreadable);
    CHECK(require_record(client.lookup(make_id(1))).response->body == "body");
}

TEST_CASE("a store URL without a file path or with an unknown scheme is rejected") {
    for (const auto* url : {"sqlite:", "sqlite::memory:", "sqlite://host/x", "mysql://x", ""}) {
        store::DatabaseOptions options;
        options.url = url;
        CHECK_THROWS_AS(store::open_database(options), std::invalid_argument);
    }
}

}  // namespace
}  // namespace oncegate::test::sqlite_backend_test
