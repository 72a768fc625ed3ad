// The embedded store's file among others: one process at a time, for its owner alone, and never one that was taken
// away; what a disk without room leaves possible.
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "store/sqlite/connection.hpp"
#include "store/sqlite/file_lock.hpp"
#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::sqlite_file_lock_test {
namespace {

namespace fs = std::filesystem;
using store::StoreError;
using namespace std::chrono_literals;

class Folder {
 public:
    Folder() {
        std::string pattern = (fs::temp_directory_path() / "oncegate-file-XXXXXX").string();
        REQUIRE(::mkdtemp(pattern.data()) != nullptr);
        path = pattern;
    }
    ~Folder() { fs::remove_all(path); }
    fs::path path;
};

std::unique_ptr<store::Database> open(const fs::path& file, std::chrono::milliseconds timeout = 2s) {
    store::DatabaseOptions options;
    options.url = "sqlite:" + file.string();
    options.timeout = timeout;
    return store::open_database(options);
}

bool says(const std::string& complaint, const std::string& what) {
    INFO(complaint);
    CHECK(complaint.find(what) != std::string::npos);
    return complaint.find(what) != std::string::npos;
}

TEST_CASE("whoever begins a database is told where it is", "[R57]") {
    const Folder folder;
    const auto before = fs::current_path();
    fs::current_path(folder.path);
    auto database = open("a.db");
    fs::current_path(before);
    REQUIRE(database->migrate().has_value());
    CHECK(database->begun() == (fs::canonical(folder.path) / "a.db").string());
    database.reset();
    database = open(folder.path / "a.db");
    REQUIRE(database->migrate().has_value());
    CHECK(database->begun().empty());
}

TEST_CASE("a second holder of the file is refused and told who has it", "[R57]") {
    const Folder folder;
    const auto file = folder.path / "a.db";
    auto first = open(file);
    REQUIRE(first->migrate().has_value());
    const auto second = open(file, 50ms);
    const auto holder = file.string() + " is in use by process " + std::to_string(::getpid()) + " on ";
    says(test::message_of(second->migrate()), holder);
    says(test::message_of(second->check()), holder);
    {
        Client client(*second);
        const auto outcome = client.claim(claim_of(id_of(1)));
        REQUIRE(outcome.has_error());
        CHECK(outcome.error().kind == StoreError::Kind::unreachable);
        CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
        first.reset();
        claimed(client.claim(claim_of(id_of(1))));
    }
    CHECK(second->check().has_value());
}

TEST_CASE("every commit is on the disk before it is one", "[R57]") {
    const Folder folder;
    REQUIRE(store::prepare_file(folder.path / "a.db").has_value());
    auto connection = store::SqliteConnection::open(folder.path / "a.db", 2s);
    REQUIRE(connection.has_value());
    auto level = connection->prepare("PRAGMA synchronous");
    REQUIRE(level->step() == SQLITE_ROW);
    CHECK(level->integer(0) == 2);  // FULL (sqlite.org/pragma.html#pragma_synchronous)
    auto mode = connection->prepare("PRAGMA journal_mode");
    REQUIRE(mode->step() == SQLITE_ROW);
    CHECK(mode->bytes(0) == "wal");
}

TEST_CASE("another name of the same file is the same file") {
    const Folder folder;
    const auto first = open(folder.path / "a.db");
    REQUIRE(first->migrate().has_value());
    fs::create_symlink(folder.path / "a.db", folder.path / "b.db");
    says(test::message_of(open(folder.path / "b.db", 50ms)->check()), "is in use by");
}

TEST_CASE("whoever waits for the file gets it when its holder is killed") {
    const Folder folder;
    const auto file = (folder.path / "a.db").string();
    int ready[2];
    REQUIRE(::pipe(ready) == 0);
    const auto child = ::fork();
    if (child == 0) {
        store::SqliteFile held(file);
        const bool got = held.hold(0ms).has_value();
        if (::write(ready[1], got ? "y" : "n", 1) != 1) ::_exit(1);
        for (;;) ::pause();
    }
    char got = 0;
    REQUIRE(::read(ready[0], &got, 1) == 1);
    CHECK(got == 'y');
    store::SqliteFile waiting(file);
    says(test::message_of(waiting.hold(0ms)), "process " + std::to_string(child));
    ::kill(child, SIGKILL);
    CHECK(waiting.hold(20s).has_value());
    ::waitpid(child, nullptr, 0);
    ::close(ready[0]);
    ::close(ready[1]);
}

TEST_CASE("a file that everybody may read is refused and the words say what to do") {
    const Folder folder;
    const auto file = folder.path / "a.db";
    REQUIRE(open(file)->migrate().has_value());
    ::chmod(file.c_str(), 0644);
    const auto complaint = test::message_of(open(file)->check());
    says(complaint, "mode 0644");
    says(complaint, "chmod 0600");
    ::chmod(file.c_str(), 0640);  // a group for backups is the operator's choice
    CHECK(open(file)->check().has_value());
}

TEST_CASE("what is not a database file is named") {
    const Folder folder;
    fs::create_directory(folder.path / "folder.db");
    says(test::message_of(open(folder.path / "folder.db")->check()),
         (folder.path / "folder.db").string() + ": it is a folder");
    const auto garbage = folder.path / "garbage.db";
    REQUIRE(store::prepare_file(garbage).has_value());
    std::ofstream(garbage) << std::string(8192, 'x');
    says(test::message_of(open(garbage)->check()), garbage.string() + ": file is not a database");
    says(test::message_of(open(garbage)->migrate()), garbage.string() + ": file is not a database");
}

TEST_CASE("a damaged database is said to be damaged and nothing is granted") {
    const Folder folder;
    const auto file = folder.path / "a.db";
    REQUIRE(open(file)->migrate().has_value());
    fs::resize_file(file, 4096);
    const auto database = open(file);
    Client client(*database);
    const auto outcome = client.claim(claim_of(id_of(1)));
    REQUIRE(outcome.has_error());
    says(outcome.error().detail, file.string());
}

TEST_CASE("a file that this process may not write is named", "[R57]") {
    if (::geteuid() != 0) return;  // only root can become somebody else
    const Folder folder;
    const auto file = folder.path / "a.db";
    REQUIRE(open(file)->migrate().has_value());
    ::chmod(folder.path.c_str(), 0777);
    ::chmod(file.c_str(), 0640);
    fs::remove(file.string() + "-lock");
    REQUIRE(::chown(file.c_str(), 0, 65534) == 0);
    const auto child = ::fork();
    if (child == 0) {
        if (::setgid(65534) != 0 || ::setuid(65534) != 0) ::_exit(3);
        const auto complaint = test::message_of(open(file)->check());
        ::_exit(complaint.find("a.db: this process may not write it") != std::string::npos ? 0 : 1);
    }
    int status = 0;
    ::waitpid(child, &status, 0);
    CHECK(status == 0);
}

TEST_CASE("nothing is recorded in a file that was taken away", "[R57]") {
    const Folder folder;
    const auto file = folder.path / "a.db";
    const auto database = open(file);
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    claimed(client.claim(claim_of(id_of(1))));
    const bool replaced = GENERATE(false, true);
    fs::rename(file, folder.path / "away.db");
    if (replaced) REQUIRE(store::prepare_file(file).has_value());
    for (std::uint32_t number = 2; number < 4; ++number) {
        const auto outcome = client.claim(claim_of(id_of(number)));
        REQUIRE(outcome.has_error());
        CHECK(outcome.error().kind == StoreError::Kind::unreachable);
        says(outcome.error().detail, "was removed or replaced while in use");
    }
    says(test::message_of(database->migrate()), "was removed or replaced");
    CHECK(fs::exists(file) == replaced);
    fs::rename(folder.path / "away.db", file);
    CHECK(standing(client.claim(claim_of(id_of(1)))).state == core::State::in_flight);
}

TEST_CASE("what was granted survives the loss of the log's name", "[R57]") {
    const Folder folder;
    const auto file = folder.path / "a.db";
    const auto database = open(file);
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    claimed(client.claim(claim_of(id_of(1))));
    fs::remove(file.string() + "-wal");
    const auto outcome = client.claim(claim_of(id_of(2)));
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().certainty == StoreError::Certainty::uncertain);
    CHECK(standing(client.claim(claim_of(id_of(1)))).state == core::State::in_flight);
    claimed(client.claim(claim_of(id_of(3))));
}

TEST_CASE("replays go on while another process is writing", "[R70]") {
    const Folder folder;
    const auto file = folder.path / "a.db";
    const auto database = open(file, 10s);
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    const auto claim = claim_of(id_of(1));
    claimed(client.claim(claim));
    REQUIRE(changed(client.complete(completion_of(hold_of(claim), "body"))) == store::WriteResult::applied);
    auto other = store::SqliteConnection::open(file, 2s);
    REQUIRE(other->run("BEGIN IMMEDIATE") == SQLITE_OK);
    const auto begun = std::chrono::steady_clock::now();
    CHECK(standing(client.claim(claim_of(id_of(1)))).response->body == "body");
    CHECK(std::chrono::steady_clock::now() - begun < 5s);
    REQUIRE(other->run("ROLLBACK") == SQLITE_OK);
}

}  // namespace
}  // namespace oncegate::test::sqlite_file_lock_test
