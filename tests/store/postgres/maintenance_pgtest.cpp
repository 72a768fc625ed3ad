// Tests which rows remain in the PostgreSQL tables after records end, and which instance deletes expired data.
#include "store/postgres/client/handles.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_store.hpp"

namespace oncegate::test::postgres_maintenance_pgtest {
namespace {

using core::State;
using store::WriteResult;
using namespace std::chrono_literals;

struct Fixture {
    std::unique_ptr<StoreUnderTest> sut = make_store(Kind::postgres);
    Client client{sut->database()};

    std::size_t count(const std::string& table) const {
        return std::stoul(store_query("SELECT count(*) FROM " + sut->schema() + "." + table));
    }

    /// Creates a completed record with a TTL of one hour.
    void add_completed(std::uint32_t number) {
        auto claim = make_claim(make_id(number));
        claim.ttl = 1h;
        require_claimed(client.claim(claim));
        REQUIRE(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
    }

    /// Creates an unknown record with a TTL of one hour, a stored request and two chunks.
    store::TryClaim add_unknown(std::uint32_t number, store::milliseconds tombstone = {}, bool acknowledged = false) {
        auto claim = with_request(make_claim(make_id(number)));
        auto request = *claim.request;
        request.acknowledged = acknowledged;
        claim.request = std::make_shared<const store::StoredRequest>(std::move(request));
        claim.ttl = 1h;
        claim.tombstone = tombstone;
        require_claimed(client.claim(claim));
        for (const auto index : {0U, 1U})
            REQUIRE(write_status(client.put_chunk(make_token(claim), index, "chunk")) == WriteResult::applied);
        REQUIRE(write_status(client.mark_unknown(make_token(claim), "reset")) == WriteResult::applied);
        return claim;
    }
};

TEST_CASE("a request is not rescheduled while a takeover of its record is uncommitted") {
    Fixture db;
    const auto id = db.add_unknown(1).id;
    const store::Reschedule write{id, store::expected_attempt(require_record(db.client.lookup(id))), {0ms, {}}};
    const store::PgConn other(PQconnectdb(db.sut->url().c_str()));
    const auto takeover = "BEGIN; SET LOCAL search_path = " + db.sut->schema() +
                          "; SELECT in_each_partition($$UPDATE records SET owner = 'next'$$)";
    REQUIRE(PQresultStatus(store::PgResult(PQexec(other.get(), takeover.c_str())).get()) == PGRES_TUPLES_OK);
    Client impatient(db.sut->database(), {.operation_timeout = 500ms});
    CHECK(run(impatient.io, impatient.store->execute(write)).has_error());
    REQUIRE(PQresultStatus(store::PgResult(PQexec(other.get(), "COMMIT")).get()) == PGRES_COMMAND_OK);
    CHECK(db.client.execute(write) == WriteResult::stale);
}

TEST_CASE("no chunks or stored requests remain after their record ends") {
    Fixture db;
    auto& client = db.client;
    db.add_unknown(2, 0ms, true);  // This record never expires, and its rows must not be affected.
    const auto claim = db.add_unknown(1, 2h);
    REQUIRE(db.count("chunks") == 4);
    REQUIRE(db.count("requests") == 2);

    SECTION("release") { CHECK(write_status(client.release(make_token(claim))) == WriteResult::applied); }
    SECTION("deletion") { CHECK(write_status(client.delete_record(claim.id)) == WriteResult::applied); }
    SECTION("takeover, completion and expiry") {
        auto next = with_request(make_claim(claim.id));
        next.take_over_unknown = true;
        REQUIRE(require_claimed(client.claim(next)).attempt == 2);
        CHECK(db.count("requests") == 2);
        CHECK(write_status(client.complete(make_completion(make_token(next, 2), "done"))) == WriteResult::applied);
        CHECK(db.count("requests") == 1);
        db.sut->advance(1h);
        CHECK(reap_all(client) == 1);
    }
    SECTION("reuse of the key") {
        db.sut->advance(GENERATE(1h, 3h));
        CHECK(require_claimed(client.claim(make_claim(claim.id))).after_expiry);
    }
    SECTION("expiry, with or without a tombstone") {
        if (GENERATE(false, true)) {
            client.execute(store::Reschedule{claim.id, {}, {std::nullopt, make_cause("dead letter")}});
            db.sut->advance(30 * 24h);
        }
        db.sut->advance(GENERATE(1h, 3h));
        CHECK(reap_all(client) == 1);
    }
    CHECK(db.count("chunks") == 2);
    CHECK(db.count("requests") == 1);
    CHECK(client.execute(store::FindRequest{make_id(2)}));
}

TEST_CASE("a response is deleted with its record, and other responses remain") {
    Fixture db;
    auto claim = make_claim(make_id(1));
    claim.ttl = 10min;
    claim.tombstone = GENERATE(0h, 2h);
    require_claimed(db.client.claim(claim));
    REQUIRE(write_status(db.client.complete(make_completion(make_token(claim), "secret"))) == WriteResult::applied);
    db.add_completed(2);
    REQUIRE(db.count("responses") == 2);

    SECTION("deletion") { CHECK(write_status(db.client.delete_record(claim.id)) == WriteResult::applied); }
    SECTION("reuse of the key") {
        db.sut->advance(20min);
        CHECK(require_claimed(db.client.claim(make_claim(claim.id))).after_expiry);
    }
    SECTION("expiry") {
        db.sut->advance(20min);
        CHECK(reap_all(db.client) == 1);
    }
    CHECK(db.count("responses") == 1);
    CHECK(require_record(db.client.lookup(make_id(2))).response->body == "done");
}

TEST_CASE("a superseded attempt cannot delete the chunks or the stored request of the current attempt") {
    Fixture db;
    const auto first = db.add_unknown(1);
    auto next = make_claim(first.id);
    next.take_over_unknown = true;
    REQUIRE(require_claimed(db.client.claim(next)).attempt == 2);
    REQUIRE(write_status(db.client.put_chunk(make_token(next, 2), 0, "chunk")) == WriteResult::applied);

    CHECK(write_status(db.client.release(make_token(first))) == WriteResult::stale);
    CHECK(write_status(db.client.complete(make_completion(make_token(first), "late"))) == WriteResult::stale);
    CHECK(write_status(db.client.put_chunk(make_token(first), 2, "late")) == WriteResult::stale);
    CHECK(write_status(db.client.delete_record(first.id)) == WriteResult::stale);
    CHECK(db.count("chunks") == 3);  // two of the first attempt and one of the second
    CHECK(db.count("requests") == 1);
}

TEST_CASE("a late completion is stale once the reaper has deleted chunks of its expired record") {
    Fixture db;
    const auto claim = db.add_unknown(1);
    db.sut->advance(2h);
    REQUIRE(reaped_count(db.client.reap(100)) == 0);
    REQUIRE(db.count("chunks") == 0);
    CHECK(write_status(db.client.complete(make_completion(make_token(claim), ""))) == WriteResult::stale);
}

TEST_CASE("regular cleanup keeps the number of rows bounded") {
    Fixture db;
    std::size_t removed = 0;
    for (std::uint32_t quarter = 0; quarter < 12; ++quarter) {
        for (std::uint32_t number = 0; number < 5; ++number) db.add_completed(quarter * 5 + number);
        REQUIRE(write_status(db.client.delete_record(make_id(1000 + quarter))) == WriteResult::applied);
        db.client.execute(store::AdvanceSequence{make_id(2000 + quarter), "1", 1h});
        db.sut->advance(15min);
        removed += reap_all(db.client);
        CHECK(db.count("records") <= 5 * 3);
        CHECK(db.count("entity_locks") <= 3);
    }
    CHECK(removed == 5 * 9);
}

TEST_CASE("a long-running reader blocks neither cleanup nor claims") {
    Fixture db;
    db.add_completed(1);
    db.sut->advance(1h);
    const store::PgConn backup(PQconnectdb(store_url().c_str()));
    const auto read_sql =
        "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM " + db.sut->schema() + ".records";
    const store::PgResult read(PQexec(backup.get(), read_sql.c_str()));
    REQUIRE(PQresultStatus(read.get()) == PGRES_TUPLES_OK);
    CHECK(reap_all(db.client) == 1);
    CHECK(db.count("records") == 0);
    CHECK(require_claimed(db.client.claim(make_claim(make_id(1)))).attempt == 1);
    CHECK(db.client.execute(store::CountRecords{}).value().in_flight == 1);
}

TEST_CASE("another instance takes over maintenance when the leader's lease expires") {
    Fixture db;
    const auto other_database = db.sut->open();
    Client other(*other_database);
    // On Citus, each partition has its own leader, and these records are in the same one of two partitions.
    for (const std::uint32_t number : {3U, 4U, 5U}) {
        db.add_completed(number);
        db.sut->advance(30min);
    }

    CHECK(reaped_count(db.client.reap(1)) == 1);
    CHECK(reaped_count(other.reap(1)) == 0);  // The second record has expired, but the first instance is the leader.
    db.sut->advance(30min);
    CHECK(reaped_count(other.reap(1)) == 1);
    CHECK(reaped_count(db.client.reap(1)) == 0);
    CHECK(reaped_count(other.reap(1)) == 1);
}

}  // namespace
}  // namespace oncegate::test::postgres_maintenance_pgtest
