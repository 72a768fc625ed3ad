// Tests partitioning on a real PostgreSQL server: how a rotation affects each operation, and how expired partitions are
// truncated. conformance/concurrency_test.cpp covers concurrent claims during continuous rotation.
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

/// A store whose partitions the test can rotate explicitly.
struct PartitionFixture {
    std::unique_ptr<StoreUnderTest> sut = make_store(Kind::postgres);
    Client client{sut->database()};

    std::string query(const std::string& sql) const { return PostgresServer::shared().query(sql); }
    std::string table(const std::string& name) const { return sut->schema() + "." + name; }

    std::string rotate() const {
        return query("SELECT " + table("turn_generation") + "((SELECT max(number) FROM " + table("generations") +
                     "), clock_timestamp())");
    }
    /// Returns the comma-separated IDs of the partitions that contain the record.
    std::string partitions_containing(const store::RecordId& id) const {
        return query("SELECT coalesce(string_agg(slot::text, ','), '') FROM " + table("records") + " WHERE id = '\\x" +
                     base::to_hex(id) + "'");
    }
    std::size_t count(const std::string& name) const {
        return std::stoul(query("SELECT count(*) FROM " + table(name)));
    }
};

TEST_CASE("a record claimed before a partition rotation is completed in the current partition", "[R57]") {
    PartitionFixture fixture;
    auto& client = fixture.client;
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    REQUIRE(fixture.rotate() == "t");
    CHECK(require_existing(client.claim(make_claim(make_id(1)))).state == State::in_flight);
    CHECK(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
    CHECK(fixture.partitions_containing(make_id(1)) == "1");
    CHECK(fixture.count("responses_0") == 0);
    CHECK(fixture.count("responses_1") == 1);
    const auto record = require_existing(client.claim(make_claim(make_id(1))));
    CHECK(record.state == State::completed);
    CHECK(record.response->body == "done");
    // The client has detected the rotation, so it inserts new keys into the new partition.
    require_claimed(client.claim(make_claim(make_id(2))));
    CHECK(fixture.partitions_containing(make_id(2)) == "1");
}

TEST_CASE("updating a record in an older partition moves it to the current partition", "[R63][R107]") {
    PartitionFixture fixture;
    auto& client = fixture.client;
    auto claim = make_claim(make_id(1));
    claim.lease = 1min;
    require_claimed(client.claim(claim));
    REQUIRE(fixture.rotate() == "t");
    SECTION("lease renewal") {
        CHECK(write_status(client.renew(make_token(claim), 10min)) == WriteResult::applied);
        CHECK(require_record(client.lookup(make_id(1))).state == State::in_flight);
    }
    SECTION("marked as unknown") {
        CHECK(write_status(client.mark_unknown(make_token(claim), "reset")) == WriteResult::applied);
        const auto record = require_record(client.lookup(make_id(1)));
        CHECK(record.state == State::unknown);
        CHECK(record.reason == "reset");
    }
    SECTION("takeover") {
        fixture.sut->advance(2min);
        auto next = make_claim(make_id(1));
        next.take_over_unknown = true;
        const auto claimed = require_claimed(client.claim(next));
        CHECK(claimed.attempt == 2);
        CHECK(claimed.took_over);
        CHECK(write_status(client.complete(make_completion(make_token(claim), "late"))) == WriteResult::stale);
        claim = next;
    }
    SECTION("claim after expiry") {
        fixture.sut->advance(48h);
        auto next = make_claim(make_id(1), "another request");
        const auto claimed = require_claimed(client.claim(next));
        CHECK(claimed.attempt == 1);
        CHECK(claimed.after_expiry);
        CHECK(require_record(client.lookup(make_id(1))).fingerprint == next.fingerprint);
        claim = next;
    }
    CHECK(fixture.partitions_containing(make_id(1)) == "1");
    const auto attempt = require_record(client.lookup(make_id(1))).attempt;
    CHECK(write_status(client.complete(make_completion(make_token(claim, attempt), "done"))) == WriteResult::applied);
    CHECK(require_record(client.lookup(make_id(1))).response->body == "done");
    CHECK(fixture.partitions_containing(make_id(1)) == "1");
}

TEST_CASE("chunks written before and after a partition rotation form one body") {
    PartitionFixture fixture;
    auto& client = fixture.client;
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.put_chunk(make_token(claim), 0, "first ")) == WriteResult::applied);
    REQUIRE(fixture.rotate() == "t");
    REQUIRE(write_status(client.put_chunk(make_token(claim), 1, "second ")) == WriteResult::applied);
    REQUIRE(write_status(client.renew(make_token(claim), 10min)) == WriteResult::applied);
    REQUIRE(write_status(client.put_chunk(make_token(claim), 2, "third")) == WriteResult::applied);
    auto response = std::make_shared<core::StoredResponse>(*make_response(""));
    response->chunks = 3;
    response->body_bytes = 18;
    store::Complete complete;
    complete.token = make_token(claim);
    complete.response = response;
    REQUIRE(write_status(client.complete(complete)) == WriteResult::applied);
    REQUIRE(fixture.rotate() == "t");
    const auto record = require_record(client.lookup(make_id(1)));
    std::string body;
    for (std::uint32_t index = 0; index < 3; ++index) body += chunk_data(client.get_chunk(record, index)).value_or("?");
    CHECK(body == "first second third");
}

TEST_CASE("release and delete remove records from older partitions", "[R66]") {
    PartitionFixture fixture;
    auto& client = fixture.client;
    const auto released = make_claim(make_id(1));
    const auto deleted = make_claim(make_id(2));
    require_claimed(client.claim(released));
    require_claimed(client.claim(deleted));
    REQUIRE(write_status(client.complete(make_completion(make_token(deleted), "done"))) == WriteResult::applied);
    REQUIRE(fixture.rotate() == "t");
    REQUIRE(fixture.rotate() == "t");
    CHECK(write_status(client.release(make_token(released))) == WriteResult::applied);
    store::Delete delete_record;
    delete_record.id = make_id(2);
    delete_record.reason = "the wrong response was recorded";
    CHECK(write_status(run(client.io, client.store->delete_record(delete_record))) == WriteResult::applied);
    CHECK(fixture.count("records") == 0);
    CHECK(fixture.count("responses") == 0);
    CHECK(fixture.count("withdrawn") == 1);
}

TEST_CASE("a partition rotation waits for running claims and times out instead of blocking new ones", "[R56]") {
    PartitionFixture fixture;
    auto& server = PostgresServer::shared();
    const store::PgConn other(PQconnectdb(server.url().c_str()));
    const auto execute = [&](const std::string& sql) {
        const store::PgResult result(PQexec(other.get(), sql.c_str()));
        INFO(PQresultErrorMessage(result.get()));
        const auto status = PQresultStatus(result.get());
        REQUIRE((status == PGRES_COMMAND_OK || status == PGRES_TUPLES_OK));
    };
    const store::PgStatements statements(store::SchemaOptions{fixture.sut->schema(), "clock_timestamp()"},
                                         store::PartitionSet{1, 0, {}, 8});
    execute("PREPARE claim (bytea[], bytea[], text[], bytea[], int8[], int8[], int8[], int2[], int8, text[]) AS " +
            statements.claim);
    execute("BEGIN");
    const auto id = base::to_hex(make_id(1));
    execute("EXECUTE claim (ARRAY['\\x" + id +
            "'::bytea], ARRAY['\\x00112233445566778899aabbccddeeff'::bytea], ARRAY['r'], ARRAY['\\x01'::bytea],"
            " '{60000}', '{86400000}', '{0}', '{0}', 1, ARRAY[''])");
    CHECK_THROWS(fixture.rotate());  // lock timeout
    // The failed rotation must not block other claims, although the first claim's transaction is still open.
    require_claimed(fixture.client.claim(make_claim(make_id(2))));
    execute("COMMIT");
    CHECK(fixture.rotate() == "t");
    CHECK(fixture.query("SELECT number FROM " + fixture.table("generations") + " WHERE slot = 1") == "2");
    // A statement that was built before the rotation inserts nothing, even for a new key.
    execute("EXECUTE claim (ARRAY['\\x" + base::to_hex(make_id(3)) +
            "'::bytea], ARRAY['\\x00112233445566778899aabbccddeeff'::bytea], ARRAY['r'], ARRAY['\\x01'::bytea],"
            " '{60000}', '{86400000}', '{0}', '{0}', 1, ARRAY[''])");
    CHECK(fixture.partitions_containing(make_id(3)).empty());
}

TEST_CASE("claims fail if the isolation level is not read committed", "[R56]") {
    PartitionFixture fixture;
    auto& server = PostgresServer::shared();
    server.query("CREATE ROLE frozen LOGIN SUPERUSER");
    server.query("ALTER ROLE frozen SET default_transaction_isolation = 'repeatable read'");
    store::DatabaseOptions options;
    options.url = "postgresql://frozen@127.0.0.1:" + std::to_string(server.port()) + "/postgres";
    options.schema = fixture.sut->schema();
    options.timeout = 20s;
    const auto database = store::open_database(options);
    CHECK(test::error_message(database->check()).find("read committed") != std::string::npos);
    CHECK(test::error_message(database->migrate()).find("read committed") != std::string::npos);
    Client client(*database);
    const auto outcome = client.claim(make_claim(make_id(1)));
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
    CHECK(fixture.count("records") == 0);
}

TEST_CASE("an expired partition is truncated after its live records are moved", "[R105][R107]") {
    PartitionFixture fixture;
    auto& client = fixture.client;
    const auto complete = [&](std::uint32_t number, store::milliseconds ttl, store::milliseconds tombstone,
                              const std::string& body) {
        auto claim = make_claim(make_id(number));
        claim.ttl = ttl;
        claim.tombstone = tombstone;
        require_claimed(client.claim(claim));
        REQUIRE(write_status(client.complete(make_completion(make_token(claim), body))) == WriteResult::applied);
    };
    for (std::uint32_t number = 0; number < 200; ++number) complete(number, 1h, 0ms, "short-lived");
    complete(1000, 240h, 0ms, "long-lived");
    complete(1001, 1h, 240h, "becomes a tombstone");
    auto running = make_claim(make_id(1002));
    running.ttl = 1h;
    running.lease = 10h;
    require_claimed(client.claim(running));
    auto unknown = make_claim(make_id(1003));
    unknown.ttl = 5h;
    require_claimed(client.claim(unknown));

    CHECK(reaped_count(client.reap(100)) == 0);  // no rotation is due yet
    fixture.sut->advance(15min);
    reap_all(client);
    CHECK(fixture.query("SELECT max(number) FROM " + fixture.table("generations")) == "2");
    CHECK(require_record(client.lookup(make_id(1))).state == State::completed);
    fixture.sut->advance(50min);
    CHECK(reap_all(client) == 201);
    CHECK(fixture.query("SELECT pg_relation_size('" + fixture.table("records_0") + "') + pg_relation_size('" +
                        fixture.table("responses_0") + "')") == "0");
    CHECK(fixture.count("records") == 4);
    CHECK(fixture.count("responses") == 1);

    CHECK(is_absent(client.lookup(make_id(1))));
    CHECK(require_record(client.lookup(make_id(1000))).response->body == "long-lived");
    const auto tombstone = require_record(client.lookup(make_id(1001)));
    CHECK(tombstone.state == State::tombstone);
    CHECK(tombstone.response == nullptr);
    CHECK(require_record(client.lookup(make_id(1002))).state == State::in_flight);
    CHECK(write_status(client.complete(make_completion(make_token(running), "done"))) == WriteResult::applied);
    CHECK(require_record(client.lookup(make_id(1003))).state == State::unknown);
    CHECK(write_status(client.complete(make_completion(make_token(unknown), "late"))) == WriteResult::applied);
    CHECK_FALSE(require_claimed(client.claim(make_claim(make_id(1)))).after_expiry);
}

TEST_CASE("continued partition rotation keeps the number of records bounded", "[R107]") {
    PartitionFixture fixture;
    auto& client = fixture.client;
    std::size_t removed = 0;
    for (std::uint32_t quarter = 0; quarter < 60; ++quarter) {
        for (std::uint32_t number = 0; number < 5; ++number) {
            auto claim = make_claim(make_id(quarter * 5 + number));
            claim.ttl = 1h;
            require_claimed(client.claim(claim));
            REQUIRE(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
        }
        fixture.sut->advance(15min);
        removed += reap_all(client);
        CHECK(fixture.count("records") <= 5 * 7);
    }
    CHECK(removed >= 5 * 50);
    CHECK(std::stoul(fixture.query("SELECT max(number) FROM " + fixture.table("generations"))) >= 50);
}

TEST_CASE("the body chunks of an expired record are deleted in bounded steps", "[R107]") {
    PartitionFixture fixture;
    auto& client = fixture.client;
    auto claim = make_claim(make_id(1));
    claim.ttl = 1h;
    require_claimed(client.claim(claim));
    const std::size_t chunks = 2 * store::reap_chunks_max + 3;
    for (std::uint32_t index = 0; index < chunks; ++index)
        REQUIRE(write_status(client.put_chunk(make_token(claim), index, "chunk")) == WriteResult::applied);
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), ""))) == WriteResult::applied);
    reap_all(client);
    CHECK(fixture.sut->chunks() == chunks);
    fixture.sut->advance(1h);
    client.reap(100);
    CHECK(fixture.sut->chunks() == chunks - store::reap_chunks_max);
    reap_all(client);
    CHECK(fixture.sut->chunks() == 0);
}

TEST_CASE("a long-running reader delays truncation but does not block claims", "[R70]") {
    PartitionFixture fixture;
    auto& client = fixture.client;
    auto claim = make_claim(make_id(1));
    claim.ttl = 1h;
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
    fixture.sut->advance(1h);
    const store::PgConn backup(PQconnectdb(PostgresServer::shared().url().c_str()));
    const auto read_sql = "BEGIN; SELECT count(*) FROM " + fixture.table("records");
    const store::PgResult read(PQexec(backup.get(), read_sql.c_str()));
    REQUIRE(PQresultStatus(read.get()) == PGRES_TUPLES_OK);
    CHECK(reap_all(client) == 1);
    CHECK(fixture.count("records_0") == 1);
    require_claimed(client.claim(make_claim(make_id(2))));
    CHECK(require_claimed(client.claim(make_claim(make_id(1)))).attempt == 1);
    CHECK(fixture.partitions_containing(make_id(1)) == "1");

    const store::PgResult commit(PQexec(backup.get(), "COMMIT"));
    // TRUNCATE timed out waiting for the backup's lock. Advance the clock past the delay before it is retried.
    fixture.sut->advance(1s);
    reap_all(client);
    CHECK(fixture.query("SELECT pg_relation_size('" + fixture.table("records_0") + "')") == "0");
    CHECK(require_record(client.lookup(make_id(1))).state == State::in_flight);
}

TEST_CASE("another instance takes over maintenance when the leader's lease expires") {
    PartitionFixture fixture;
    auto& client = fixture.client;
    const auto other_database = fixture.sut->open();
    Client other(*other_database);
    auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    CHECK(reaped_count(client.reap(100)) == 0);
    fixture.sut->advance(7s);
    client.reap(100);
    fixture.sut->advance(6h);  // a rotation is due and the first leader's lease has expired
    other.reap(100);
    CHECK(fixture.query("SELECT max(number) FROM " + fixture.table("generations")) == "2");
    const auto leader = fixture.query("SELECT name FROM " + fixture.table("keeper"));
    client.reap(100);
    CHECK(fixture.query("SELECT name FROM " + fixture.table("keeper")) == leader);
}

TEST_CASE("the migration to partitioned tables preserves existing records") {
    auto& server = PostgresServer::shared();
    const std::string schema = "before_partitions";
    const auto migrations = store::postgres_migrations();
    server.query("CREATE SCHEMA " + schema);
    server.query(
        "SET search_path TO " + schema +
        "; CREATE TABLE schema_migrations (version integer PRIMARY KEY, name text NOT NULL, applied_at timestamptz"
        " NOT NULL DEFAULT now()); INSERT INTO schema_migrations VALUES (1, 'records');" +
        std::string(migrations[0].sql));
    const auto hex = [](const std::string& bytes) {
        std::string text;
        for (const char byte : bytes) {
            char digits[3];
            std::snprintf(digits, sizeof digits, "%02x", static_cast<unsigned>(static_cast<unsigned char>(byte)));
            text += digits;
        }
        return text;
    };
    server.query(
        "INSERT INTO " + schema +
        ".records (id, route, state, claim_rules, attempt, owner, fingerprint, created_at, lease_until, expires_at,"
        " remembered_until, due_at, completed_at, body_bytes, head, body) SELECT '\\x" +
        base::to_hex(make_id(1)) + "', 'r', 2, 0, 1, '\\x00112233445566778899aabbccddeeff', '\\x" +
        hex(store::encode_fingerprint(make_fingerprint("POST /v1/payments"))) +
        "', now(), now(), now() + interval '1 day', now() + interval '1 day', now() + interval '1 day', now(), 4, "
        "'\\x" +
        hex(store::encode_head(*make_response("done"))) + "', 'done'");
    store::DatabaseOptions options;
    options.url = server.url();
    options.schema = schema;
    const auto database = store::open_database(options);
    REQUIRE(database->migrate().has_value());
    REQUIRE(database->check().has_value());
    Client client(*database);
    const auto record = require_existing(client.claim(make_claim(make_id(1))));
    CHECK(record.state == State::completed);
    CHECK(record.response->body == "done");
    CHECK(record.response->fields == make_response("done")->fields);
}

}  // namespace
}  // namespace oncegate::test::postgres_partitions_pgtest
