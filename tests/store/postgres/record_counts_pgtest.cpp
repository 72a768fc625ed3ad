// Tests the record counts by state. Unfinished records are counted exactly, because an operator must see a single
// unknown outcome among any number of completed records.
#include <optional>

#include "store/postgres/client/handles.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_server.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::postgres_record_counts_pgtest {
namespace {

using store::WriteResult;
using namespace std::chrono_literals;

constexpr std::uint64_t completed_count = 50'000;

/// Inserts `completed_count` completed records and two unknown ones into partition 0. One of the two is marked as
/// unknown, and the other has an expired lease.
void fill(const StoreUnderTest& sut) {
    PostgresServer::shared().query(
        "INSERT INTO " + sut.schema() +
        ".records_0 SELECT now() - interval '1 hour', now() - interval '59 minutes', now() + interval '1 day', now() +"
        " interval '1 day', now() + interval '1 day', now(), 200, 1, 0, CASE n WHEN 20000 THEN 0 WHEN 30000 THEN 1 ELSE"
        " 2 END, sha256(n::text::bytea), substr(sha256(n::text::bytea), 1, 16), sha256('request'), 'payments', ''"
        " FROM generate_series(1, " +
        std::to_string(completed_count + 2) + ") n");
}

/// Runs maintenance until no work remains and returns the counts from the last step.
std::optional<store::RecordCounts> read_counts(Client& client) {
    for (;;) {
        const auto step = client.reap(100);
        if (!step) FAIL("store error: " << step.error().detail);
        if (!step->more) return step->counts;
    }
}

/// Creates an unknown record with a stored request.
void add_failed_delivery(Client& client, std::uint32_t number) {
    const auto claim = with_request(make_claim(make_id(number)));
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.mark_unknown(make_token(claim), "reset")) == WriteResult::applied);
}

TEST_CASE("a few unknown records among many completed ones are counted exactly") {
    const auto sut = make_store(Kind::postgres);
    Client client(sut->database());
    fill(*sut);
    // Run with one active partition and with two.
    if (GENERATE(false, true))
        PostgresServer::shared().query("SELECT " + sut->schema() + ".turn_generation(1, clock_timestamp())");
    require_claimed(client.claim(make_claim(make_id(1))));
    add_failed_delivery(client, 2);  // awaits a retry, so it counts as in flight
    add_failed_delivery(client, 3);
    REQUIRE(client.execute(store::Reschedule{make_id(3), 0, std::nullopt, "retries exhausted"}) ==
            WriteResult::applied);

    const auto counts = read_counts(client);
    REQUIRE(counts);
    CHECK(counts->unknown == 3);
    CHECK(counts->in_flight == 2);
    CHECK(counts->completed > completed_count / 2);
    CHECK(counts->completed < completed_count * 2);
}

TEST_CASE(
    "the instance that takes over maintenance recounts the records, and the previous one stops reporting counts") {
    const auto sut = make_store(Kind::postgres);
    Client client(sut->database());
    const auto other_database = sut->open();
    Client other(*other_database);
    fill(*sut);
    REQUIRE(read_counts(client));
    CHECK_FALSE(read_counts(other));
    REQUIRE(write_status(client.delete_record(make_id(1))) == WriteResult::applied);
    add_failed_delivery(client, 1);
    REQUIRE(client.execute(store::Reschedule{make_id(1), 0, std::nullopt, "retries exhausted"}) ==
            WriteResult::applied);

    sut->advance(11s);  // the first leader's lease expires
    const auto counts = read_counts(other);
    REQUIRE(counts);
    CHECK(counts->unknown == 3);
    CHECK_FALSE(read_counts(client));
}

TEST_CASE("records are still counted while a reader blocks truncation") {
    const auto sut = make_store(Kind::postgres);
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    claim.ttl = 1h;
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
    sut->advance(1h);
    const store::PgConn backup(PQconnectdb(PostgresServer::shared().url().c_str()));
    const auto read_sql = "BEGIN; SELECT count(*) FROM " + sut->schema() + ".records";
    const store::PgResult read(PQexec(backup.get(), read_sql.c_str()));
    REQUIRE(PQresultStatus(read.get()) == PGRES_TUPLES_OK);
    read_counts(client);

    const auto next = make_claim(make_id(2));
    require_claimed(client.claim(next));
    REQUIRE(write_status(client.mark_unknown(make_token(next), "reset")) == WriteResult::applied);
    sut->advance(10min);
    client.reap(100);  // truncation fails again
    const auto counts = read_counts(client);
    REQUIRE(counts);
    CHECK(counts->unknown == 1);
}

}  // namespace
}  // namespace oncegate::test::postgres_record_counts_pgtest
