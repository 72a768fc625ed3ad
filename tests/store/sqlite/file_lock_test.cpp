// Tests the protection of the SQLite file: exclusive use by one process, permissions, and the detection of a corrupt,
// removed or replaced file.
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "store/sqlite/connection.hpp"
#include "store/sqlite/file_lock.hpp"
#include "support/catch.hpp"
#include "support/skip.hpp"
#include "support/store/stores.hpp"
#include "support/temporary_directory.hpp"

namespace oncegate::test::sqlite_file_lock_test {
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

bool check_contains(const std::string& error, const std::string& expected) {
    INFO(error);
    CHECK(error.find(expected) != std::string::npos);
    return error.find(expected) != std::string::npos;
}

TEST_CASE("created_name returns the absolute path only for a new database") {
    const TemporaryDirectory directory;
    const auto original_path = fs::current_path();
    fs::current_path(directory.path());
    auto database = open("a.db");
    fs::current_path(original_path);
    REQUIRE(database->migrate().has_value());
    CHECK(database->created_name() == (fs::canonical(directory.path()) / "a.db").string());
    database.reset();
    database = open(directory.path() / "a.db");
    REQUIRE(database->migrate().has_value());
    CHECK(database->created_name().empty());
}

TEST_CASE("opening a locked database fails with an error that identifies the lock holder") {
    const TemporaryDirectory directory;
    const auto file = directory.path() / "a.db";
    auto first = open(file);
    REQUIRE(first->migrate().has_value());
    const auto second = open(file, 50ms);
    const auto holder = file.string() + " is in use by process " + std::to_string(::getpid()) + " on ";
    check_contains(test::error_message(second->migrate()), holder);
    check_contains(test::error_message(second->check()), holder);
    {
        Client client(*second);
        const auto outcome = client.claim(make_claim(make_id(1)));
        REQUIRE(outcome.has_error());
        CHECK(outcome.error().kind == StoreError::Kind::unreachable);
        CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
        first.reset();
        require_claimed(client.claim(make_claim(make_id(1))));
    }
    CHECK(second->check().has_value());
}

TEST_CASE("connections use WAL mode with synchronous commits") {
    const TemporaryDirectory directory;
    REQUIRE(store::prepare_file(directory.path() / "a.db").has_value());
    auto connection = store::SqliteConnection::open(directory.path() / "a.db", 2s);
    REQUIRE(connection.has_value());
    auto level = connection->prepare("PRAGMA synchronous");
    REQUIRE(level->step() == SQLITE_ROW);
    CHECK(level->integer(0) == 2);  // FULL (sqlite.org/pragma.html#pragma_synchronous)
    auto mode = connection->prepare("PRAGMA journal_mode");
    REQUIRE(mode->step() == SQLITE_ROW);
    CHECK(mode->bytes(0) == "wal");
}

TEST_CASE("the file lock also applies through a symbolic link") {
    const TemporaryDirectory directory;
    const auto first = open(directory.path() / "a.db");
    REQUIRE(first->migrate().has_value());
    fs::create_symlink(directory.path() / "a.db", directory.path() / "b.db");
    check_contains(test::error_message(open(directory.path() / "b.db", 50ms)->check()), "is in use by");
}

TEST_CASE("the file lock is released when its holder is killed") {
    const TemporaryDirectory directory;
    const auto file = (directory.path() / "a.db").string();
    int ready[2];
    REQUIRE(::pipe(ready) == 0);
    const auto child = ::fork();
    if (child == 0) {
        store::SqliteFile holder(file);
        const bool acquired = holder.acquire(0ms).has_value();
        if (::write(ready[1], acquired ? "y" : "n", 1) != 1) ::_exit(1);
        for (;;) ::pause();
    }
    char acquired = 0;
    REQUIRE(::read(ready[0], &acquired, 1) == 1);
    CHECK(acquired == 'y');
    store::SqliteFile waiter(file);
    check_contains(test::error_message(waiter.acquire(0ms)), "process " + std::to_string(child));
    ::kill(child, SIGKILL);
    CHECK(waiter.acquire(20s).has_value());
    ::waitpid(child, nullptr, 0);
    ::close(ready[0]);
    ::close(ready[1]);
}

TEST_CASE("a world-readable database is rejected with a hint to run chmod") {
    const TemporaryDirectory directory;
    const auto file = directory.path() / "a.db";
    REQUIRE(open(file)->migrate().has_value());
    ::chmod(file.c_str(), 0644);
    const auto error = test::error_message(open(file)->check());
    check_contains(error, "mode 0644");
    check_contains(error, "chmod 0600");
    ::chmod(file.c_str(), 0640);  // group access is allowed, for example for backups
    CHECK(open(file)->check().has_value());
}

TEST_CASE("a directory or a file that is not a database is rejected with its path") {
    const TemporaryDirectory directory;
    fs::create_directory(directory.path() / "folder.db");
    check_contains(test::error_message(open(directory.path() / "folder.db")->check()),
                   (directory.path() / "folder.db").string() + " is a directory; set store.url");
    const auto garbage = directory.path() / "garbage.db";
    REQUIRE(store::prepare_file(garbage).has_value());
    std::ofstream(garbage) << std::string(8192, 'x');
    check_contains(test::error_message(open(garbage)->check()), garbage.string() + ": file is not a database");
    check_contains(test::error_message(open(garbage)->migrate()), garbage.string() + ": file is not a database");
}

TEST_CASE("a claim on a corrupt database fails with an error that includes the path") {
    const TemporaryDirectory directory;
    const auto file = directory.path() / "a.db";
    REQUIRE(open(file)->migrate().has_value());
    fs::resize_file(file, 4096);
    const auto database = open(file);
    Client client(*database);
    const auto outcome = client.claim(make_claim(make_id(1)));
    REQUIRE(outcome.has_error());
    check_contains(outcome.error().detail, file.string());
}

TEST_CASE("a database without write permission is rejected with its path") {
    if (::geteuid() != 0) return test::skip("switching to another user requires root");
    const TemporaryDirectory directory;
    const auto file = directory.path() / "a.db";
    REQUIRE(open(file)->migrate().has_value());
    ::chmod(directory.path().c_str(), 0777);
    ::chmod(file.c_str(), 0640);
    fs::remove(file.string() + "-lock");
    REQUIRE(::chown(file.c_str(), 0, 65534) == 0);
    const auto child = ::fork();
    if (child == 0) {
        if (::setgid(65534) != 0 || ::setuid(65534) != 0) ::_exit(3);
        const auto error = test::error_message(open(file)->check());
        ::_exit(error.find("a.db: no write permission") != std::string::npos ? 0 : 1);
    }
    int status = 0;
    ::waitpid(child, &status, 0);
    CHECK(status == 0);
}

TEST_CASE("claims fail after the database file is removed or replaced") {
    const TemporaryDirectory directory;
    const auto file = directory.path() / "a.db";
    const auto database = open(file);
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    require_claimed(client.claim(make_claim(make_id(1))));
    const bool replaced = GENERATE(false, true);
    fs::rename(file, directory.path() / "moved.db");
    if (replaced) REQUIRE(store::prepare_file(file).has_value());
    for (std::uint32_t number = 2; number < 4; ++number) {
        const auto outcome = client.claim(make_claim(make_id(number)));
        REQUIRE(outcome.has_error());
        CHECK(outcome.error().kind == (replaced ? StoreError::Kind::incompatible : StoreError::Kind::unreachable));
        check_contains(outcome.error().detail, "was removed or replaced while in use");
    }
    check_contains(test::error_message(database->migrate()), "was removed or replaced");
    CHECK(fs::exists(file) == replaced);
    fs::rename(directory.path() / "moved.db", file);
    if (replaced) CHECK(database->check().has_value());  // The server repeats this check while it refuses a database.
    CHECK(require_existing(client.claim(make_claim(make_id(1)))).state == core::State::in_flight);
}

TEST_CASE("committed claims survive the removal of the WAL file") {
    const TemporaryDirectory directory;
    const auto file = directory.path() / "a.db";
    const auto database = open(file);
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    require_claimed(client.claim(make_claim(make_id(1))));
    fs::remove(file.string() + "-wal");
    const auto outcome = client.claim(make_claim(make_id(2)));
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().certainty == StoreError::Certainty::uncertain);
    CHECK(require_existing(client.claim(make_claim(make_id(1)))).state == core::State::in_flight);
    require_claimed(client.claim(make_claim(make_id(3))));
}

TEST_CASE("replays continue while another connection holds the write lock") {
    const TemporaryDirectory directory;
    const auto file = directory.path() / "a.db";
    const auto database = open(file, 1h);  // A replay that waits for the lock makes the test time out.
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), "body"))) == store::WriteResult::applied);
    auto other = store::SqliteConnection::open(file, 2s);
    REQUIRE(other->run("BEGIN IMMEDIATE") == SQLITE_OK);
    CHECK(require_existing(client.claim(make_claim(make_id(1)))).response->body == "body");
    REQUIRE(other->run("ROLLBACK") == SQLITE_OK);
}

}  // namespace
}  // namespace oncegate::test::sqlite_file_lock_test
