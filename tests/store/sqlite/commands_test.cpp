// What is particular to commands on the embedded store: they need no room where they only read, and leave nothing in
// the file when the record goes that they were about.
#include <sys/resource.h>

#include <csignal>

#include "store/sqlite/connection.hpp"
#include "support/catch.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::sqlite_commands_test {
namespace {

using core::State;
using store::DequeueDue;
using store::Reschedule;
using store::WriteResult;
using namespace std::chrono_literals;

std::string path_of(const StoreUnderTest& sut) { return sut.url().substr(std::string("sqlite:").size()); }

/// As long as there is one, this process can write no byte to any file.
class FullDisk {
 public:
    FullDisk() : handler_(std::signal(SIGXFSZ, SIG_IGN)) {
        REQUIRE(::getrlimit(RLIMIT_FSIZE, &before_) == 0);
        rlimit none = before_;
        none.rlim_cur = 0;
        REQUIRE(::setrlimit(RLIMIT_FSIZE, &none) == 0);
    }
    ~FullDisk() {
        ::setrlimit(RLIMIT_FSIZE, &before_);
        std::signal(SIGXFSZ, handler_);
    }
    FullDisk(const FullDisk&) = delete;

 private:
    void (*handler_)(int);
    rlimit before_{};
};

TEST_CASE("errands that only read are answered while nothing can be written", "[R70]") {
    const auto sut = make_store(Kind::sqlite);
    Client client(sut->database());
    const auto claim = keeping(claim_of(id_of(1)));
    const auto begun = claimed(client.claim(claim));
    REQUIRE(client.ask(store::PutCheckpoint{hold_of(claim), {"STARTED", "null"}}) == WriteResult::applied);
    REQUIRE(client.ask(Reschedule{id_of(1), 0, std::nullopt, "given up"}) == WriteResult::applied);

    std::optional<FullDisk> full;
    auto other = store::SqliteConnection::open(path_of(*sut), 2s);
    const bool is_full = GENERATE(true, false);
    if (is_full) {
        full.emplace();
    } else {
        REQUIRE(other->run("BEGIN IMMEDIATE") == SQLITE_OK);
    }
    const auto put = run(client.io, client.store->execute(Reschedule{id_of(1), 0, 1h, "again"}));
    const auto status = run(client.io, client.store->execute(store::FindRequest{id_of(1)}));
    const auto dead_lettered = run(client.io, client.store->execute(store::ListDeadLetters{}));
    const auto point = run(client.io, client.store->execute(store::GetCheckpoint{id_of(1), begun.created_ms}));
    const auto page = run(client.io, client.store->execute(store::ListRecords{}));
    const auto due = run(client.io, client.store->execute(DequeueDue{}));
    full.reset();
    if (!is_full) REQUIRE(other->run("ROLLBACK") == SQLITE_OK);

    CHECK(put.has_error());
    REQUIRE(status.has_value());
    CHECK((*status)->reason == "given up");
    REQUIRE(dead_lettered.has_value());
    CHECK(dead_lettered->size() == 1);
    REQUIRE(point.has_value());
    CHECK((*point)->name == "STARTED");
    REQUIRE(page.has_value());
    CHECK(page->records.size() == 1);
    REQUIRE(due.has_value());  // none: nothing had to be written
    CHECK(due->empty());
    CHECK(client.ask(Reschedule{id_of(1), 0, 1h, "again"}) == WriteResult::applied);
}

/// Rows beside records: requests, their contents, checkpoints.
std::int64_t rows_beside(const StoreUnderTest& sut) {
    auto connection = store::SqliteConnection::open(path_of(sut), 2s);
    auto count = connection->prepare(
        "SELECT (SELECT count(*) FROM requests) + (SELECT count(*) FROM request_contents) +"
        " (SELECT count(*) FROM checkpoints)");
    REQUIRE(count->step() == SQLITE_ROW);
    return count->integer(0);
}

TEST_CASE("what lies beside a record goes with it however it ends") {
    const auto sut = make_store(Kind::sqlite);
    Client client(sut->database());
    auto claim = keeping(claim_of(id_of(1)));
    claim.ttl = 2h;
    claim.tombstone = GENERATE(store::milliseconds(0), store::milliseconds(24h));
    claimed(client.claim(claim));
    const auto hold = hold_of(claim);
    REQUIRE(client.ask(store::PutCheckpoint{hold, {"STARTED", "null"}}) == WriteResult::applied);
    REQUIRE(rows_beside(*sut) == 3);
    SECTION("completed: its checkpoint stays to be seen") {
        REQUIRE(changed(client.complete(completion_of(hold, "done"))) == WriteResult::applied);
        CHECK(rows_beside(*sut) == 1);
        sut->advance(3h);
        CHECK(gone_in_the_end(client) == 1);
    }
    SECTION("released") { REQUIRE(changed(client.release(hold)) == WriteResult::applied); }
    SECTION("expired") {
        sut->advance(4h);
        CHECK(gone_in_the_end(client) == 1);
    }
    SECTION("taken away") {
        sut->advance(1h);
        REQUIRE(changed(client.delete_record(id_of(1))) == WriteResult::applied);
    }
    SECTION("replaced by another life without any") {
        sut->advance(4h);
        REQUIRE(claimed(client.claim(claim_of(id_of(1)))).after_expiry);
    }
    CHECK(rows_beside(*sut) == 0);
}

TEST_CASE("the bytes of requests count in a step of removal", "[R107]") {
    const auto sut = make_store(Kind::sqlite);
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 3; ++number) {
        auto claim = keeping(claim_of(id_of(number)), std::string(store::reap_bytes_max / 2, 'x'));
        claim.ttl = 1h;
        claimed(client.claim(claim));
    }
    sut->advance(2h);
    const auto first = client.reap(100);
    CHECK(gone(first) == 2);
    CHECK(first->more);
    CHECK(gone(client.reap(100)) == 1);
}

TEST_CASE("large requests that are due come in several answers") {
    const auto sut = make_store(Kind::sqlite);
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 3; ++number)
        claimed(client.claim(keeping(claim_of(id_of(number)), std::string(9U << 20, 'x'))));
    sut->advance(1h);
    CHECK(client.ask(DequeueDue{8, 1h}).size() == 2);
    CHECK(client.ask(DequeueDue{8, 1h}).size() == 1);
    CHECK(client.ask(DequeueDue{8, 1h}).empty());
}

}  // namespace
}  // namespace oncegate::test::sqlite_commands_test
