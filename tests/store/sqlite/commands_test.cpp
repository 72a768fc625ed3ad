// Tests command behavior specific to SQLite: reads work on a full disk, dependent rows are deleted with their record,
// and statements use indexes.
#include <sys/resource.h>

#include <csignal>

#include "store/sqlite/session.hpp"
#include "support/catch.hpp"
#include "support/store/sqlite_session.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::sqlite_commands_test {
namespace {

using core::State;
using store::DequeueDue;
using store::Reschedule;
using store::WriteResult;
using namespace std::chrono_literals;

std::string database_path(const StoreUnderTest& sut) { return sut.url().substr(std::string("sqlite:").size()); }

/// Simulates a full disk. All file writes by this process fail while the object exists.
class FullDisk {
 public:
    FullDisk() : handler_(std::signal(SIGXFSZ, SIG_IGN)) {
        REQUIRE(::getrlimit(RLIMIT_FSIZE, &original_) == 0);
        rlimit zero_limit = original_;
        zero_limit.rlim_cur = 0;
        REQUIRE(::setrlimit(RLIMIT_FSIZE, &zero_limit) == 0);
    }
    ~FullDisk() {
        ::setrlimit(RLIMIT_FSIZE, &original_);
        std::signal(SIGXFSZ, handler_);
    }
    FullDisk(const FullDisk&) = delete;

 private:
    void (*handler_)(int);
    rlimit original_{};
};

TEST_CASE("read-only commands succeed while the database cannot be written") {
    const auto sut = make_store(Kind::sqlite);
    Client client(sut->database());
    const auto claim = with_request(make_claim(make_id(1)));
    require_claimed(client.claim(claim));
    REQUIRE(client.execute(Reschedule{make_id(1), {}, {std::nullopt, make_cause("retries exhausted")}}) ==
            WriteResult::applied);

    std::optional<FullDisk> full;
    auto other = store::SqliteConnection::open(database_path(*sut), 2s);
    const bool is_full = GENERATE(true, false);
    if (is_full) {
        full.emplace();
    } else {
        REQUIRE(other->run("BEGIN IMMEDIATE") == SQLITE_OK);
    }
    const auto rescheduled =
        run(client.io, client.store->execute(Reschedule{make_id(1), {}, {1h, make_cause("again")}}));
    const auto status = run(client.io, client.store->execute(store::FindRequest{make_id(1)}));
    const auto dead_lettered = run(client.io, client.store->execute(store::ListDeadLetters{}));
    const auto page = run(client.io, client.store->execute(store::ListRecords{}));
    const auto due = run(client.io, client.store->execute(DequeueDue{}));
    full.reset();
    if (!is_full) REQUIRE(other->run("ROLLBACK") == SQLITE_OK);

    CHECK(rescheduled.has_error());
    REQUIRE(status.has_value());
    CHECK((*status)->cause == make_cause("retries exhausted"));
    REQUIRE(dead_lettered.has_value());
    CHECK(dead_lettered->size() == 1);
    REQUIRE(page.has_value());
    CHECK(page->records.size() == 1);
    REQUIRE(due.has_value());  // no request is due, so the dequeue does not write
    CHECK(due->empty());
    CHECK(client.execute(Reschedule{make_id(1), {}, {1h, make_cause("again")}}) == WriteResult::applied);
}

/// Returns the total number of rows for stored requests and responses.
std::int64_t dependent_rows(const StoreUnderTest& sut) {
    auto connection = store::SqliteConnection::open(database_path(sut), 2s);
    auto count = connection->prepare(
        "SELECT (SELECT count(*) FROM requests) + (SELECT count(*) FROM request_contents) +"
        " (SELECT count(*) FROM responses)");
    REQUIRE(count->step() == SQLITE_ROW);
    return count->integer(0);
}

TEST_CASE("stored requests and responses are always deleted with their record") {
    const auto sut = make_store(Kind::sqlite);
    Client client(sut->database());
    auto claim = with_request(make_claim(make_id(1)));
    claim.ttl = 2h;
    claim.tombstone = GENERATE(store::milliseconds(0), store::milliseconds(24h));
    require_claimed(client.claim(claim));
    const auto token = make_token(claim);
    REQUIRE(dependent_rows(*sut) == 2);
    SECTION("completed, which retains the response until expiry") {
        REQUIRE(write_status(client.complete(make_completion(token, "done"))) == WriteResult::applied);
        CHECK(dependent_rows(*sut) == 1);
        sut->advance(3h);
        CHECK(reap_all(client) == 1);
    }
    SECTION("released") { REQUIRE(write_status(client.release(token)) == WriteResult::applied); }
    SECTION("expired") {
        sut->advance(4h);
        CHECK(reap_all(client) == 1);
    }
    SECTION("deleted") {
        sut->advance(1h);
        REQUIRE(write_status(client.delete_record(make_id(1))) == WriteResult::applied);
    }
    SECTION("replaced by a new claim after expiry") {
        sut->advance(4h);
        REQUIRE(require_claimed(client.claim(make_claim(make_id(1)))).after_expiry);
    }
    CHECK(dependent_rows(*sut) == 0);
}

TEST_CASE("stored requests count towards the byte limit of an expiry cleanup step") {
    const auto sut = make_store(Kind::sqlite);
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 3; ++number) {
        auto claim = with_request(make_claim(make_id(number)), std::string(store::max_reap_bytes / 2, 'x'));
        claim.ttl = 1h;
        require_claimed(client.claim(claim));
    }
    sut->advance(2h);
    const auto first = client.reap(100);
    CHECK(reaped_count(first) == 2);
    CHECK(first->more);
    CHECK(reaped_count(client.reap(100)) == 1);
}

TEST_CASE("an expired record is kept during the grace period, so that the reuse of its key is detected") {
    const auto sut = make_store(Kind::sqlite);
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 2; ++number) {
        auto claim = make_claim(make_id(number));
        claim.ttl = 1h;
        require_claimed(client.claim(claim));
        CHECK(write_status(client.complete(make_completion(make_token(claim), "x"))) == store::WriteResult::applied);
    }
    sut->advance(65min);
    CHECK(reaped_count(client.reap(100, 10min)) == 0);
    CHECK(is_absent(client.lookup(make_id(0))));
    CHECK(require_claimed(client.claim(make_claim(make_id(0)))).after_expiry);
    sut->advance(6min);
    CHECK(reaped_count(client.reap(100, 10min)) == 1);
    CHECK_FALSE(require_claimed(client.claim(make_claim(make_id(1)))).after_expiry);
}

TEST_CASE("large stored requests that are due for delivery are returned over several dequeue calls") {
    const auto sut = make_store(Kind::sqlite);
    Client client(sut->database());
    for (std::uint32_t number = 0; number < 3; ++number)
        require_claimed(client.claim(with_request(make_claim(make_id(number)), std::string(9U << 20, 'x'))));
    sut->advance(1h);
    CHECK(client.execute(DequeueDue{8, 1h}).size() == 2);
    CHECK(client.execute(DequeueDue{8, 1h}).size() == 1);
    CHECK(client.execute(DequeueDue{8, 1h}).empty());
}

TEST_CASE("a late completion is stale once SQLite has deleted some chunks of its expired record") {
    const auto sut = make_store(Kind::sqlite);
    Client client(sut->database());
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    for (std::uint32_t index = 0; index <= store::max_reap_chunks; ++index)
        REQUIRE(write_status(client.put_chunk(make_token(claim), index, "chunk")) == WriteResult::applied);
    sut->advance(48h);
    REQUIRE(reaped_count(client.reap(100)) == 0);
    CHECK(write_status(client.complete(make_completion(make_token(claim), ""))) == WriteResult::stale);
}

TEST_CASE("no SQLite statement scans or sorts a table that grows with the number of records") {
    const auto session = test::open_memory_session();
    auto& connection = session->connection();
    const auto read_detail = [](const store::SqliteStatement& row) { return std::string(row.bytes(3)); };
    for (const auto& file : store::sqlite_sql_files()) {
        auto explain = connection.prepare("EXPLAIN QUERY PLAN " + store::sql_text(file.statement));
        REQUIRE(explain.has_value());
        const auto plan = connection.query_all(*explain, read_detail);
        for (const auto& step : *plan) {
            CAPTURE(file.path, step);
            CHECK(step.find("TEMP B-TREE") == std::string::npos);
            CHECK(step.find("AUTOMATIC") == std::string::npos);
            // A recursive query reads its initial values and `k`, which has a limited number of sort keys.
            if (step == "SCAN k" || step.find("CONSTANT ROW") != std::string::npos || step.ends_with("VALUES CLAUSE"))
                continue;
            if (step.starts_with("SCAN") && step.find("subquery") == std::string::npos) CHECK(step == "SCAN routes");
        }
    }
}

}  // namespace
}  // namespace oncegate::test::sqlite_commands_test
