// Tests schema creation and migration on a real PostgreSQL server, with concurrent instances, limited roles and
// backups.
#include <array>
#include <future>
#include <thread>

#include "store/postgres/client/handles.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_store.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::postgres_schema_pgtest {
namespace {

using store::StoreError;
using store::WriteResult;
using namespace std::chrono_literals;

std::unique_ptr<store::Database> open(const std::string& schema) {
    store::DatabaseOptions options;
    options.url = PostgresServer::shared().url();
    options.schema = schema;
    options.timeout = 20s;
    return store::open_database(options);
}

std::string new_schema() {
    static int counter = 0;
    return "schema_" + std::to_string(++counter);
}

TEST_CASE("migrate needs no DDL privileges if the schema is up to date") {
    auto& server = PostgresServer::shared();
    store::DatabaseOptions options;
    options.url = server.url();
    options.schema = "least_privilege";
    REQUIRE(store::open_database(options)->migrate().has_value());
    server.query("CREATE ROLE limited_user LOGIN");
    server.query("CREATE ROLE no_access LOGIN");
    server.query("GRANT USAGE ON SCHEMA least_privilege TO limited_user");
    server.query("GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA least_privilege TO limited_user");

    options.url = "postgresql://limited_user@127.0.0.1:" + std::to_string(server.port()) + "/postgres";
    CHECK(store::open_database(options)->migrate().has_value());
    CHECK(store::open_database(options)->check().has_value());

    // A role without any privileges gets the original permission error, not a follow-up error.
    options.url = "postgresql://no_access@127.0.0.1:" + std::to_string(server.port()) + "/postgres";
    CHECK(test::error_message(store::open_database(options)->migrate()).find("permission denied") != std::string::npos);
    CHECK(test::error_message(store::open_database(options)->check()).find("permission denied") != std::string::npos);
}

TEST_CASE("SQL syntax in a schema name is quoted safely") {
    auto& server = PostgresServer::shared();
    const std::string schema = "odd \"name\"; DROP TABLE x; --";
    const auto database = open(schema);
    CHECK(test::error_message(database->check()).starts_with("the store has no schema: if it had one, restore it"));
    CHECK(database->migrate().has_value());
    CHECK(database->migrate().has_value());
    CHECK(database->check().has_value());
    Client client(*database);
    require_claimed(client.claim(make_claim(make_id(1))));
    CHECK(reaped_count(client.reap(10)) == 0);
    CHECK(server.query("SELECT count(*) FROM pg_namespace WHERE nspname LIKE 'odd %'") == "1");
}

TEST_CASE("concurrent PostgreSQL migrations all succeed") {
    PostgresServer::shared();  // start the server here, because it exits with the thread that started it
    const auto schema = new_schema();
    std::vector<std::string> errors(4);
    {
        std::vector<std::jthread> threads;
        for (auto& error : errors) threads.emplace_back([&] { error = test::error_message(open(schema)->migrate()); });
    }
    for (const auto& error : errors) CHECK(error == "");
    CHECK(test::error_message(open(schema)->check()) == "");
}

TEST_CASE("the printed migration SQL creates a valid PostgreSQL schema") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database = open(schema);
    server.query(database->migration_sql());
    CHECK(database->check().has_value());
    CHECK(database->migrate().has_value());
}

TEST_CASE("a PostgreSQL schema from a much newer release is rejected") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database = open(schema);
    REQUIRE(database->migrate().has_value());
    server.query("INSERT INTO " + schema + ".schema_migrations (version, name) VALUES (999, 'future')");
    CHECK(test::error_message(database->check()).find("newer oncegate") != std::string::npos);
    CHECK(test::error_message(database->migrate()).find("newer oncegate") != std::string::npos);
}

TEST_CASE("no attempt starts on an open connection after an incompatible schema change") {
    const auto sut = make_store(Kind::postgres);
    Client client(sut->database());
    auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    REQUIRE(write_status(client.mark_unknown(make_token(claim), "reset")) == WriteResult::applied);
    store_query("SET search_path TO " + sut->schema() +
                "; SELECT in_each_partition('UPDATE schema_migrations SET version = version + 900', and_here => true)");
    SECTION("a new key") { claim.id = make_id(2); }
    SECTION("a takeover") { claim.take_over_unknown = true; }
    claim.owner = new_owner();
    const auto outcome = client.claim(claim);
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().kind == StoreError::Kind::incompatible);
    CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
}

TEST_CASE("a new connection writes nothing to a schema that was never checked") {
    const auto sut = make_store(Kind::postgres);
    const auto table = sut->schema() + ".schema_migrations";
    store_query("DELETE FROM " + table + " WHERE version > 20; UPDATE " + table + " SET version = 8");
    const auto database = sut->open();
    Client client(*database);
    CHECK(client.reap(10).has_error());
    CHECK(store_query("SET search_path TO " + table_path(sut->schema()) +
                      "; SELECT until_ms FROM maintenance_leader") == "0");
}

TEST_CASE("the next release's schema is usable during a rolling upgrade") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database = open(schema);
    REQUIRE(database->migrate().has_value());
    server.query(
        "DO $next$ DECLARE name text; BEGIN"
        " FOR name IN SELECT tablename FROM pg_tables WHERE schemaname = '" +
        schema + "' LOOP EXECUTE format('ALTER TABLE " + schema +
        ".%I ADD COLUMN new_column integer NOT NULL DEFAULT 7', name); END LOOP; END $next$");
    server.query("INSERT INTO " + schema + ".schema_migrations (version, name) SELECT max(version) + 1, 'next' FROM " +
                 schema + ".schema_migrations");
    CHECK(database->check().has_value());
    CHECK(database->migrate().has_value());

    Client client(*database);
    const auto claim = make_claim(make_id(1));
    require_claimed(client.claim(claim));
    CHECK(write_status(client.complete(make_completion(make_token(claim), "paid"))) == WriteResult::applied);
    const auto found = client.lookup(make_id(1));
    REQUIRE(found.has_value());
    CHECK(found->has_value());
    CHECK(reaped_count(client.reap(10)) == 0);
}

TEST_CASE("a missing schema produces an actionable error, and claims succeed after migration") {
    const auto schema = new_schema();
    const auto database = open(schema);
    Client client(*database);
    const auto outcome = client.claim(make_claim(make_id(1)));
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().kind == StoreError::Kind::incompatible);
    CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
    CHECK(outcome.error().detail.find("oncegate migrate") != std::string::npos);
    CHECK_FALSE(client.probe().has_value());
    REQUIRE(database->migrate().has_value());
    CHECK(require_claimed(client.claim(make_claim(make_id(1)))).attempt == 1);
}

TEST_CASE("a migration that waits for a lock does not block other sessions") {
    const TemporarySchema schema;
    REQUIRE(schema.open()->migrate().has_value());
    const store::PgConn other(PQconnectdb(store_url().c_str()));
    const auto execute = [&](const std::string& sql) {
        return PQresultStatus(store::PgResult(PQexec(other.get(), sql.c_str())).get());
    };
    REQUIRE(execute("BEGIN; LOCK TABLE " + schema.name() + ".schema_migrations") == PGRES_COMMAND_OK);

    // Claims queue behind a migration that waits for a table lock, so each wait must end while the lock is still held.
    auto migration = std::async(std::launch::async, [&] { return test::error_message(schema.open()->migrate()); });
    const auto lock_waiters_sql = "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = '" + schema.name() +
                                  ".schema_migrations'::regclass";
    for (const auto* waiters : {"1", "0", "1"}) {
        while (schema.query(lock_waiters_sql) != waiters)
            REQUIRE(migration.wait_for(1ms) == std::future_status::timeout);
    }

    CHECK(execute("COMMIT") == PGRES_COMMAND_OK);
    CHECK(migration.get().empty());
}

TEST_CASE("check and migrate time out if the database does not respond") {
    const auto schema = new_schema();
    REQUIRE(open(schema)->migrate().has_value());
    const store::PgConn blocker(PQconnectdb(PostgresServer::shared().url().c_str()));
    const auto lock = "BEGIN; LOCK TABLE " + schema + ".schema_migrations";
    REQUIRE(PQresultStatus(store::PgResult(PQexec(blocker.get(), lock.c_str())).get()) == PGRES_COMMAND_OK);

    store::DatabaseOptions options;
    options.url = PostgresServer::shared().url();
    options.schema = schema;
    options.timeout = 1500ms;  // The query must time out, not the connection attempt.
    CHECK(test::error_message(store::open_database(options)->check()) == "timed out waiting for the database");
    options.timeout = 300ms;
    CHECK_FALSE(store::open_database(options)->migrate().has_value());
}

}  // namespace
}  // namespace oncegate::test::postgres_schema_pgtest
