// Making the schema on a real PostgreSQL and bringing it up to date, beside other instances, other users and backups.
#include <array>
#include <future>
#include <thread>

#include "store/migrations.hpp"
#include "store/postgres/client/handles.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_server.hpp"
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
    static int made = 0;
    return "schema_" + std::to_string(++made);
}

/// A schema as the release before left it.
void make_previous(const std::string& schema) {
    std::string sql = "CREATE SCHEMA " + schema + "; SET search_path TO " + schema +
                      "; CREATE TABLE schema_migrations (version integer PRIMARY KEY, name text NOT NULL);";
    const auto steps = store::postgres_migrations();
    for (const auto& step : steps.first(steps.size() - 1)) {
        sql.append(step.sql).append("INSERT INTO schema_migrations VALUES (" + std::to_string(step.version) + ", '");
        sql.append(step.name).append("');");
    }
    PostgresServer::shared().query(sql);
}

TEST_CASE("a role that may not change the schema needs no right to where nothing is to be changed") {
    auto& server = PostgresServer::shared();
    store::DatabaseOptions options;
    options.url = server.url();
    options.schema = "least_rights";
    REQUIRE(store::open_database(options)->migrate().has_value());
    server.query("CREATE ROLE least_user LOGIN");
    server.query("CREATE ROLE shut_out LOGIN");
    server.query("GRANT USAGE ON SCHEMA least_rights TO least_user");
    server.query("GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA least_rights TO least_user");

    options.url = "postgresql://least_user@127.0.0.1:" + std::to_string(server.port()) + "/postgres";
    CHECK(store::open_database(options)->migrate().has_value());
    CHECK(store::open_database(options)->check().has_value());

    // One without any right hears the cause, not what followed from it.
    options.url = "postgresql://shut_out@127.0.0.1:" + std::to_string(server.port()) + "/postgres";
    CHECK(test::message_of(store::open_database(options)->migrate()).find("permission denied") != std::string::npos);
    CHECK(test::message_of(store::open_database(options)->check()).find("permission denied") != std::string::npos);
}

TEST_CASE("a schema's name is a name and nothing else", "[R39]") {
    auto& server = PostgresServer::shared();
    const std::string schema = "odd \"name\"; DROP TABLE x; --";
    const auto database = open(schema);
    CHECK(test::message_of(database->check()) == "the store has no schema yet: run `oncegate migrate`");
    CHECK(database->migrate().has_value());
    CHECK(database->migrate().has_value());
    CHECK(database->check().has_value());
    Client client(*database);
    claimed(client.claim(claim_of(id_of(1))));
    CHECK(gone(client.reap(10)) == 0);
    CHECK(server.query("SELECT count(*) FROM pg_namespace WHERE nspname LIKE 'odd %'") == "1");
}

TEST_CASE("several processes may migrate a server at once") {
    PostgresServer::shared();  // started by this thread: it ends with the one that started it
    const auto schema = new_schema();
    std::vector<std::string> complaints(4);
    {
        std::vector<std::jthread> threads;
        for (auto& complaint : complaints)
            threads.emplace_back([&] { complaint = test::message_of(open(schema)->migrate()); });
    }
    for (const auto& complaint : complaints) CHECK(complaint == "");
    CHECK(test::message_of(open(schema)->check()) == "");
}

TEST_CASE("the printed migration is what migrate runs on a server") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database = open(schema);
    server.query(database->migration_sql());
    CHECK(database->check().has_value());
    CHECK(database->migrate().has_value());
}

TEST_CASE("a server's schema of a newer program is not touched") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database = open(schema);
    REQUIRE(database->migrate().has_value());
    server.query("INSERT INTO " + schema + ".schema_migrations (version, name) VALUES (999, 'future')");
    CHECK(test::message_of(database->check()).find("newer oncegate") != std::string::npos);
    CHECK(test::message_of(database->migrate()).find("newer oncegate") != std::string::npos);
}

TEST_CASE("the schema of the next release is worked with, so that instances can be replaced one by one") {
    auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    const auto database = open(schema);
    REQUIRE(database->migrate().has_value());
    server.query(
        "DO $next$ DECLARE name text; BEGIN"
        " FOR name IN SELECT tablename FROM pg_tables WHERE schemaname = '" +
        schema + "' LOOP EXECUTE format('ALTER TABLE " + schema +
        ".%I ADD COLUMN of_the_next integer NOT NULL DEFAULT 7', name); END LOOP; END $next$");
    server.query("INSERT INTO " + schema + ".schema_migrations (version, name) SELECT max(version) + 1, 'next' FROM " +
                 schema + ".schema_migrations");
    CHECK(database->check().has_value());
    CHECK(database->migrate().has_value());

    Client client(*database);
    const auto claim = claim_of(id_of(1));
    claimed(client.claim(claim));
    CHECK(changed(client.complete(completion_of(hold_of(claim), "paid"))) == WriteResult::applied);
    const auto found = client.lookup(id_of(1));
    REQUIRE(found.has_value());
    CHECK(found->has_value());
    CHECK(gone(client.reap(10)) == 0);
}

TEST_CASE("a missing schema says what to do and a later migration is found") {
    const auto schema = new_schema();
    const auto database = open(schema);
    Client client(*database);
    const auto outcome = client.claim(claim_of(id_of(1)));
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().kind == StoreError::Kind::unreachable);
    CHECK(outcome.error().certainty == StoreError::Certainty::not_applied);
    CHECK(outcome.error().detail.find("oncegate migrate") != std::string::npos);
    CHECK_FALSE(run(client.io, client.store->probe()).has_value());
    REQUIRE(database->migrate().has_value());
    CHECK(claimed(client.claim(claim_of(id_of(1)))).attempt == 1);
}

TEST_CASE("a step of the schema that waits for a backup holds no claim up", "[R70]") {
    const auto& server = PostgresServer::shared();
    const auto schema = new_schema();
    make_previous(schema);
    const store::PgConn backup(PQconnectdb(server.url().c_str()));
    const auto ask = [&](const std::string& sql) {
        return PQresultStatus(store::PgResult(PQexec(backup.get(), sql.c_str())).get());
    };
    REQUIRE(ask("BEGIN; SELECT count(*) FROM " + schema + ".records") == PGRES_TUPLES_OK);

    auto migrating = std::async(std::launch::async, [&] { return test::message_of(open(schema)->migrate()); });
    const auto waits = "SELECT count(*) FROM pg_locks WHERE NOT granted AND mode = 'AccessExclusiveLock'";
    const auto deadline = std::chrono::steady_clock::now() + 20s;
    for (int met = 0; met < 3 && std::chrono::steady_clock::now() < deadline;) {
        if (server.query(waits) == "0") continue;
        ++met;
        // What a claim begins with; behind a step without patience of its own it would stand until the backup ends.
        server.query("SET statement_timeout = '5s'; INSERT INTO " + schema + ".records_0 SELECT * FROM " + schema +
                     ".records_0 WHERE false");
    }
    CHECK(std::chrono::steady_clock::now() < deadline);

    CHECK(ask("COMMIT") == PGRES_COMMAND_OK);
    CHECK(migrating.get().empty());
    CHECK(open(schema)->check().has_value());
}

TEST_CASE("a database that does not answer keeps nobody from starting or ending", "[R70]") {
    const auto schema = new_schema();
    REQUIRE(open(schema)->migrate().has_value());
    const store::PgConn restoring(PQconnectdb(PostgresServer::shared().url().c_str()));
    const auto lock = "BEGIN; LOCK TABLE " + schema + ".schema_migrations";
    REQUIRE(PQresultStatus(store::PgResult(PQexec(restoring.get(), lock.c_str())).get()) == PGRES_COMMAND_OK);

    store::DatabaseOptions options;
    options.url = PostgresServer::shared().url();
    options.schema = schema;
    options.timeout = 1500ms;  // The query must time out, not the connection attempt.
    CHECK(test::message_of(store::open_database(options)->check()) == "the database did not answer in time");
    options.timeout = 300ms;
    CHECK_FALSE(store::open_database(options)->migrate().has_value());
}

}  // namespace
}  // namespace oncegate::test::postgres_schema_pgtest
