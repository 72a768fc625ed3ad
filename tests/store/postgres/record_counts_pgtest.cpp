// How many records there are by their state. Those with an open outcome are counted one by one: an operator has to hear
// of a single unknown outcome among any number of completed records.
#include <optional>

#include "store/postgres/client/handles.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_server.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::postgres_record_counts_pgtest {
namespace {

using store::WriteResult;
using namespace std::chrono_literals;

constexpr std::uint64_t many = 50'000;

/// `many` completed records in the current generation's slot, and two in their midst whose outcome nobody knows: one
/// says so, the owner of the other was never heard of again.
void fill(const StoreUnderTest& sut) {
    PostgresServer::shared().query(
        "INSERT INTO " + sut.schema() +
        ".records_0 SELECT now() - interval '1 hour', now() - interval '59 minutes', now() + interval '1 day', now() +"
        " interval '1 day', now() + interval '1 day', now(), 200, 1, 0, CASE n WHEN 20000 THEN 0 WHEN 30000 THEN 1 ELSE"
        " 2 END, sha256(n::text::bytea), substr(sha256(n::text::bytea), 1, 16), sha256('request'), 'payments', ''"
        " FROM generate_series(1, " +
        std::to_string(many + 2) + ") n");
}

/// Steps of upkeep until there is nothing left to do; what the last of them says.
std::optional<store::RecordCounts> counts(Client& client) {
    for (;;) {
        const auto step = client.reap(100);
        if (!step) FAIL("fault: " << step.error().detail);
        if (!step->more) return step->counts;
    }
}

/// A record with a kept request that was forwarded, and whose outcome is unknown.
void send_in_vain(Client& client, std::uint32_t number) {
    const auto claim = keeping(claim_of(id_of(number)));
    claimed(client.claim(claim));
    REQUIRE(changed(client.mark_unknown(hold_of(claim), "reset")) == WriteResult::applied);
}

TEST_CASE("a few unknown outcomes among many completed records are counted and not estimated") {
    const auto sut = make_store(Kind::postgres);
    Client client(sut->database());
    fill(*sut);
    // In one generation or in two.
    if (GENERATE(false, true))
        PostgresServer::shared().query("SELECT " + sut->schema() + ".turn_generation(1, clock_timestamp())");
    claimed(client.claim(claim_of(id_of(1))));
    send_in_vain(client, 2);  // the proxy will send it again
    send_in_vain(client, 3);
    REQUIRE(client.ask(store::Reschedule{id_of(3), 0, std::nullopt, "given up"}) == WriteResult::applied);

    const auto counted = counts(client);
    REQUIRE(counted);
    CHECK(counted->unknown == 3);
    CHECK(counted->in_flight == 2);
    CHECK(counted->completed > many / 2);
    CHECK(counted->completed < many * 2);
}

TEST_CASE("whoever looks after the generations next counts anew and the one before says nothing") {
    const auto sut = make_store(Kind::postgres);
    Client client(sut->database());
    const auto other_database = sut->open();
    Client other(*other_database);
    fill(*sut);
    REQUIRE(counts(client));
    CHECK_FALSE(counts(other));
    REQUIRE(changed(client.delete_record(id_of(1))) == WriteResult::applied);
    send_in_vain(client, 1);
    REQUIRE(client.ask(store::Reschedule{id_of(1), 0, std::nullopt, "given up"}) == WriteResult::applied);

    sut->advance(11s);  // the first has not been heard of
    const auto counted = counts(other);
    REQUIRE(counted);
    CHECK(counted->unknown == 3);
    CHECK_FALSE(counts(client));
}

TEST_CASE("records are counted while somebody keeps an expired generation from being emptied") {
    const auto sut = make_store(Kind::postgres);
    Client client(sut->database());
    auto claim = claim_of(id_of(1));
    claim.ttl = 1h;
    claimed(client.claim(claim));
    REQUIRE(changed(client.complete(completion_of(hold_of(claim), "done"))) == WriteResult::applied);
    sut->advance(1h);
    const store::PgConn backup(PQconnectdb(PostgresServer::shared().url().c_str()));
    const auto reading = "BEGIN; SELECT count(*) FROM " + sut->schema() + ".records";
    const store::PgResult read(PQexec(backup.get(), reading.c_str()));
    REQUIRE(PQresultStatus(read.get()) == PGRES_TUPLES_OK);
    counts(client);

    const auto next = claim_of(id_of(2));
    claimed(client.claim(next));
    REQUIRE(changed(client.mark_unknown(hold_of(next), "reset")) == WriteResult::applied);
    sut->advance(10min);
    client.reap(100);  // in vain again
    const auto counted = counts(client);
    REQUIRE(counted);
    CHECK(counted->unknown == 1);
}

}  // namespace
}  // namespace oncegate::test::postgres_record_counts_pgtest
