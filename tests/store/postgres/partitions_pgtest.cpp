// Records in generations: what a turn means for each operation, how expired generations go, and that no turn lets a key
// be claimed twice (conformance_concurrency does that with turns all the time). Only a real PostgreSQL can show it.
#include <cstdio>

#include "store/migrations.hpp"
#include "store/postgres/client/handles.hpp"
#include "store/postgres/sql/statements.hpp"
#include "store/record_codec.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_server.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::postgres_partitions_pgtest {
namespace {

using core::State;
using store::StoreError;
using store::WriteResult;
using namespace std::chrono_literals;

/// A store whose generations turn when the test says so.
struct Turned {
    std::unique_ptr<StoreUnderTest> sut = make_store(Kind::postgres);
    Client client{sut->database()};

    std::string query(const std::string& sql) const { return PostgresServer::shared().query(sql); }
    std::string table(const std::string& name) const { return sut->schema() + "." + name; }

    std::string turn() const {
        return query("SELECT " + table("turn_generation") + "((SELECT max(number) FROM " + table("generations") +
                     "), clock_timestamp())");
    }
    /// In which slot the record lies; "" when in none, several when it lies in several.
    std::string slots_of(const store::RecordId& id) const {
        return query("SELECT coalesce(string_agg(slot::text, ','), '') FROM " + table("records") + " WHERE id = '\\x" +
                     base::to_hex(id) + "'");
    }
    std::size_t count(const std::string& name) const {
        return std::stoul(query("SELECT count(*) FROM " + table(name)));
    }
};

TEST_CASE("a record claimed before a turn is completed in the current generation and replayed from there", "[R57]") {
    Turned store;
    auto& client = store.client;
    const auto claim = claim_of(id_of(1));
    claimed(client.claim(claim));
    REQUIRE(store.turn() == "t");
    CHECK(standing(client.claim(claim_of(id_of(1)))).state == State::in_flight);
    CHECK(changed(client.complete(completion_of(hold_of(claim), "done"))) == WriteResult::applied);
    CHECK(store.slots_of(id_of(1)) == "1");
    CHECK(store.count("responses_0") == 0);
    CHECK(store.count("responses_1") == 1);
    const auto record = standing(client.claim(claim_of(id_of(1))));
    CHECK(record.state == State::completed);
    CHECK(record.response->body == "done");
    // A key that is new goes where new keys go, though this process has only just heard of the turn.
    claimed(client.claim(claim_of(id_of(2))));
    CHECK(store.slots_of(id_of(2)) == "1");
}

TEST_CASE("what changes a record of an older generation moves it to the current one", "[R63][R107]") {
    Turned store;
    auto& client = store.client;
    auto claim = claim_of(id_of(1));
    claim.lease = 1min;
    claimed(client.claim(claim));
    REQUIRE(store.turn() == "t");
    SECTION("renewing") {
        CHECK(changed(client.renew(hold_of(claim), 10min)) == WriteResult::applied);
        CHECK(found(client.lookup(id_of(1))).state == State::in_flight);
    }
    SECTION("an unknown outcome") {
        CHECK(changed(client.mark_unknown(hold_of(claim), "reset")) == WriteResult::applied);
        const auto record = found(client.lookup(id_of(1)));
        CHECK(record.state == State::unknown);
        CHECK(record.reason == "reset");
    }
    SECTION("taking over") {
        store.sut->advance(2min);
        auto next = claim_of(id_of(1));
        next.take_over_unknown = true;
        const auto got = claimed(client.claim(next));
        CHECK(got.attempt == 2);
        CHECK(got.took_over);
        CHECK(changed(client.complete(completion_of(hold_of(claim), "late"))) == WriteResult::stale);
        claim = next;
    }
    SECTION("a new life") {
        store.sut->advance(48h);
        auto next = claim_of(id_of(1), "another request");
        const auto got = claimed(client.claim(next));
        CHECK(got.attempt == 1);
        CHECK(got.after_expiry);
        CHECK(found(client.lookup(id_of(1))).fingerprint == next.fingerprint);
        claim = next;
    }
    CHECK(store.slots_of(id_of(1)) == "1");
    const auto attempt = found(client.lookup(id_of(1))).attempt;
    CHECK(changed(client.complete(completion_of(hold_of(claim, attempt), "done"))) == WriteResult::applied);
    CHECK(found(client.lookup(id_of(1))).response->body == "done");
    CHECK(store.slots_of(id_of(1)) == "1");
}

TEST_CASE("pieces written before and after a turn are one body") {
    Turned store;
    auto& client = store.client;
    const auto claim = claim_of(id_of(1));
    claimed(client.claim(claim));
    REQUIRE(changed(client.put_chunk(hold_of(claim), 0, "first ")) == WriteResult::applied);
    REQUIRE(store.turn() == "t");
    REQUIRE(changed(client.put_chunk(hold_of(claim), 1, "second ")) == WriteResult::applied);
    REQUIRE(changed(client.renew(hold_of(claim), 10min)) == WriteResult::applied);
    REQUIRE(changed(client.put_chunk(hold_of(claim), 2, "third")) == WriteResult::applied);
    auto response = std::make_shared<core::StoredResponse>(*response_of(""));
    response->chunks = 3;
    response->body_bytes = 18;
    store::Complete complete;
    complete.token = hold_of(claim);
    complete.response = response;
    REQUIRE(changed(client.complete(complete)) == WriteResult::applied);
    REQUIRE(store.turn() == "t");
    const auto record = found(client.lookup(id_of(1)));
    std::string body;
    for (std::uint32_t index = 0; index < 3; ++index) body += piece(client.get_chunk(record, index)).value_or("?");
    CHECK(body == "first second third");
}

TEST_CASE("a freed key is free and a withdrawn one gone in whatever generation they lay", "[R66]") {
    Turned store;
    auto& client = store.client;
    const auto freed = claim_of(id_of(1));
    const auto invalidations = claim_of(id_of(2));
    claimed(client.claim(freed));
    claimed(client.claim(invalidations));
    REQUIRE(changed(client.complete(completion_of(hold_of(invalidations), "done"))) == WriteResult::applied);
    REQUIRE(store.turn() == "t");
    REQUIRE(store.turn() == "t");
    CHECK(changed(client.release(hold_of(freed))) == WriteResult::applied);
    store::Delete delete_record;
    delete_record.id = id_of(2);
    delete_record.reason = "the wrong answer was recorded";
    CHECK(changed(run(client.io, client.store->delete_record(delete_record))) == WriteResult::applied);
    CHECK(store.count("records") == 0);
    CHECK(store.count("responses") == 0);
    CHECK(store.count("withdrawn") == 1);
}

TEST_CASE("a turn waits for claims under way and gives up rather than make others wait", "[R56]") {
    Turned store;
    auto& server = PostgresServer::shared();
    const store::PgConn other(PQconnectdb(server.url().c_str()));
    const auto say = [&](const std::string& sql) {
        const store::PgResult result(PQexec(other.get(), sql.c_str()));
        INFO(PQresultErrorMessage(result.get()));
        const auto status = PQresultStatus(result.get());
        REQUIRE((status == PGRES_COMMAND_OK || status == PGRES_TUPLES_OK));
    };
    const store::PgStatements statements(store::SchemaOptions{store.sut->schema(), "clock_timestamp()"},
                                         store::PartitionSet{1, 0, {}, 8});
    say("PREPARE claim (bytea[], bytea[], text[], bytea[], int8[], int8[], int8[], int2[], int8, text[]) AS " +
        statements.claim);
    say("BEGIN");
    const auto id = base::to_hex(id_of(1));
    say("EXECUTE claim (ARRAY['\\x" + id +
        "'::bytea], ARRAY['\\x00112233445566778899aabbccddeeff'::bytea], ARRAY['r'], ARRAY['\\x01'::bytea],"
        " '{60000}', '{86400000}', '{0}', '{0}', 1, ARRAY[''])");
    CHECK_THROWS(store.turn());  // lock timeout
    // Another claim is not held up by the turn that was tried, though its transaction is not over.
    claimed(store.client.claim(claim_of(id_of(2))));
    say("COMMIT");
    CHECK(store.turn() == "t");
    CHECK(store.query("SELECT number FROM " + store.table("generations") + " WHERE slot = 1") == "2");
    // The statement of before the turn inserts nothing more, whatever key it brings.
    say("EXECUTE claim (ARRAY['\\x" + base::to_hex(id_of(3)) +
        "'::bytea], ARRAY['\\x00112233445566778899aabbccddeeff'::bytea], ARRAY['r'], ARRAY['\\x01'::bytea],"
        " '{60000}', '{86400000}', '{0}', '{0}', 1, ARRAY[''])");
    CHECK(store.slots_of(id_of(3)).empty());
}

TEST_CASE("a session that would not see what was committed while it waited claims nothing", "[R56]") {
    Turned store;
    auto& server = PostgresServer::shared();
    server.query("CREATE ROLE frozen LOGIN SUPERUSER");
    server.query("ALTER ROLE frozen SET default_transaction_isolation = 'repeatable read'");
    store::DatabaseOptions options;
    options.url = "postgresql://frozen@127.0.0.1:" + std::to_string(server.port()) + "/postgres";
    options.schema = store.sut->schema();
    options.timeout = 20s;
    const auto database = store::open_database(options);
    CHECK(test::message_of(database->check()).find("read committed") != std::string::npos);
    CHECK(test::message_of(database->migrate()).find("read committed") != std::string::npos);
    Client client(*database);
    const auto outcome = client.claim(claim_of(id_of(1)));
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
    CHECK(store.count("records") == 0);
}

TEST_CASE("an expired generation goes as a whole and what outlives it is carried over", "[R105][R107]") {
    Turned store;
    auto& client = store.client;
    const auto complete = [&](std::uint32_t number, store::milliseconds ttl, store::milliseconds tombstone,
                              const std::string& body) {
        auto claim = claim_of(id_of(number));
        claim.ttl = ttl;
        claim.tombstone = tombstone;
        claimed(client.claim(claim));
        REQUIRE(changed(client.complete(completion_of(hold_of(claim), body))) == WriteResult::applied);
    };
    for (std::uint32_t number = 0; number < 200; ++number) complete(number, 1h, 0ms, "brief");
    complete(1000, 240h, 0ms, "long-lived");
    complete(1001, 1h, 240h, "to be remembered");
    auto running = claim_of(id_of(1002));
    running.ttl = 1h;
    running.lease = 10h;
    claimed(client.claim(running));
    auto unknown = claim_of(id_of(1003));
    unknown.ttl = 5h;
    claimed(client.claim(unknown));

    CHECK(gone(client.reap(100)) == 0);  // too young for a turn
    store.sut->advance(15min);
    gone_in_the_end(client);
    CHECK(store.query("SELECT max(number) FROM " + store.table("generations")) == "2");
    CHECK(found(client.lookup(id_of(1))).state == State::completed);
    store.sut->advance(50min);
    CHECK(gone_in_the_end(client) == 201);
    CHECK(store.query("SELECT pg_relation_size('" + store.table("records_0") + "') + pg_relation_size('" +
                      store.table("responses_0") + "')") == "0");
    CHECK(store.count("records") == 4);
    CHECK(store.count("responses") == 1);

    CHECK(is_absent(client.lookup(id_of(1))));
    CHECK(found(client.lookup(id_of(1000))).response->body == "long-lived");
    const auto tombstone = found(client.lookup(id_of(1001)));
    CHECK(tombstone.state == State::tombstone);
    CHECK(tombstone.response == nullptr);
    CHECK(found(client.lookup(id_of(1002))).state == State::in_flight);
    CHECK(changed(client.complete(completion_of(hold_of(running), "done"))) == WriteResult::applied);
    CHECK(found(client.lookup(id_of(1003))).state == State::unknown);
    CHECK(changed(client.complete(completion_of(hold_of(unknown), "late"))) == WriteResult::applied);
    CHECK_FALSE(claimed(client.claim(claim_of(id_of(1)))).after_expiry);
}

TEST_CASE("generations go on turning for as long as there are records", "[R107]") {
    Turned store;
    auto& client = store.client;
    std::size_t removed = 0;
    for (std::uint32_t quarter = 0; quarter < 60; ++quarter) {
        for (std::uint32_t number = 0; number < 5; ++number) {
            auto claim = claim_of(id_of(quarter * 5 + number));
            claim.ttl = 1h;
            claimed(client.claim(claim));
            REQUIRE(changed(client.complete(completion_of(hold_of(claim), "done"))) == WriteResult::applied);
        }
        store.sut->advance(15min);
        removed += gone_in_the_end(client);
        CHECK(store.count("records") <= 5 * 7);
    }
    CHECK(removed >= 5 * 50);
    CHECK(std::stoul(store.query("SELECT max(number) FROM " + store.table("generations"))) >= 50);
}

TEST_CASE("large bodies go piece by piece once their record has expired", "[R107]") {
    Turned store;
    auto& client = store.client;
    auto claim = claim_of(id_of(1));
    claim.ttl = 1h;
    claimed(client.claim(claim));
    const std::size_t pieces = 2 * store::reap_chunks_max + 3;
    for (std::uint32_t index = 0; index < pieces; ++index)
        REQUIRE(changed(client.put_chunk(hold_of(claim), index, "piece")) == WriteResult::applied);
    REQUIRE(changed(client.complete(completion_of(hold_of(claim), ""))) == WriteResult::applied);
    gone_in_the_end(client);
    CHECK(store.sut->chunks() == pieces);
    store.sut->advance(1h);
    client.reap(100);
    CHECK(store.sut->chunks() == pieces - store::reap_chunks_max);
    gone_in_the_end(client);
    CHECK(store.sut->chunks() == 0);
}

TEST_CASE("somebody who reads an expired generation for long delays its end and nobody's claim", "[R70]") {
    Turned store;
    auto& client = store.client;
    auto claim = claim_of(id_of(1));
    claim.ttl = 1h;
    claimed(client.claim(claim));
    REQUIRE(changed(client.complete(completion_of(hold_of(claim), "done"))) == WriteResult::applied);
    store.sut->advance(1h);
    const store::PgConn backup(PQconnectdb(PostgresServer::shared().url().c_str()));
    const auto reading = "BEGIN; SELECT count(*) FROM " + store.table("records");
    const store::PgResult read(PQexec(backup.get(), reading.c_str()));
    REQUIRE(PQresultStatus(read.get()) == PGRES_TUPLES_OK);
    CHECK(gone_in_the_end(client) == 1);
    CHECK(store.count("records_0") == 1);
    claimed(client.claim(claim_of(id_of(2))));
    CHECK(claimed(client.claim(claim_of(id_of(1)))).attempt == 1);
    CHECK(store.slots_of(id_of(1)) == "1");

    const store::PgResult over(PQexec(backup.get(), "COMMIT"));
    store.sut->advance(1s);  // it is not tried again at once: whoever comes meanwhile would wait
    gone_in_the_end(client);
    CHECK(store.query("SELECT pg_relation_size('" + store.table("records_0") + "')") == "0");
    CHECK(found(client.lookup(id_of(1))).state == State::in_flight);
}

TEST_CASE("one of many instances looks after the generations and another when it is gone") {
    Turned store;
    auto& client = store.client;
    const auto other_database = store.sut->open();
    Client other(*other_database);
    auto claim = claim_of(id_of(1));
    claimed(client.claim(claim));
    CHECK(gone(client.reap(100)) == 0);
    store.sut->advance(7s);
    client.reap(100);
    store.sut->advance(6h);  // both would turn now: the first has not been heard of
    other.reap(100);
    CHECK(store.query("SELECT max(number) FROM " + store.table("generations")) == "2");
    const auto maintenance = store.query("SELECT name FROM " + store.table("keeper"));
    client.reap(100);
    CHECK(store.query("SELECT name FROM " + store.table("keeper")) == maintenance);
}

TEST_CASE("records of the schema before generations are there after the migration") {
    auto& server = PostgresServer::shared();
    const std::string schema = "before_generations";
    const auto steps = store::postgres_migrations();
    server.query("CREATE SCHEMA " + schema);
    server.query(
        "SET search_path TO " + schema +
        "; CREATE TABLE schema_migrations (version integer PRIMARY KEY, name text NOT NULL, applied_at timestamptz"
        " NOT NULL DEFAULT now()); INSERT INTO schema_migrations VALUES (1, 'records');" +
        std::string(steps[0].sql));
    const auto hex = [](const std::string& bytes) {
        std::string text;
        for (const char byte : bytes) {
            char two[3];
            std::snprintf(two, sizeof two, "%02x", static_cast<unsigned>(static_cast<unsigned char>(byte)));
            text += two;
        }
        return text;
    };
    server.query(
        "INSERT INTO " + schema +
        ".records (id, route, state, claim_rules, attempt, owner, fingerprint, created_at, lease_until, expires_at,"
        " remembered_until, due_at, completed_at, body_bytes, head, body) SELECT '\\x" +
        base::to_hex(id_of(1)) + "', 'r', 2, 0, 1, '\\x00112233445566778899aabbccddeeff', '\\x" +
        hex(store::encode_fingerprint(fingerprint_of("POST /v1/payments"))) +
        "', now(), now(), now() + interval '1 day', now() + interval '1 day', now() + interval '1 day', now(), 4, "
        "'\\x" +
        hex(store::encode_head(*response_of("done"))) + "', 'done'");
    store::DatabaseOptions options;
    options.url = server.url();
    options.schema = schema;
    const auto database = store::open_database(options);
    REQUIRE(database->migrate().has_value());
    REQUIRE(database->check().has_value());
    Client client(*database);
    const auto record = standing(client.claim(claim_of(id_of(1))));
    CHECK(record.state == State::completed);
    CHECK(record.response->body == "done");
    CHECK(record.response->fields == response_of("done")->fields);
}

}  // namespace
}  // namespace oncegate::test::postgres_partitions_pgtest
