// Tests commits that hang because PostgreSQL waits for an unavailable synchronous standby.
#include <thread>

#include "support/catch.hpp"
#include "support/store/postgres_server.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::postgres_waiting_pgtest {
namespace {

using store::StoreError;
using namespace std::chrono_literals;
using Clock = std::chrono::steady_clock;

std::unique_ptr<store::Database> open(const std::string& url, std::chrono::milliseconds timeout) {
    store::DatabaseOptions options;
    options.url = url;
    options.timeout = timeout;
    return store::open_database(options);
}

/// Makes every later commit wait for the named standby. An empty name disables synchronous replication.
void set_synchronous_standby(const PostgresServer& server, const std::string& name) {
    server.query("ALTER SYSTEM SET synchronous_standby_names = '" + name + "'");
    server.query("SELECT pg_reload_conf()");
    const auto deadline = Clock::now() + 20s;
    while (server.query("SHOW synchronous_standby_names") != name) REQUIRE(Clock::now() < deadline);
    // Commits wait only after the checkpointer has reloaded the setting, which it does before it starts a checkpoint.
    if (!name.empty()) server.query("CHECKPOINT");
}

std::string waiting_sessions_sql() { return "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"; }

void wait_until_available(Client& client, std::uint32_t number) {
    const auto deadline = Clock::now() + 30s;
    while (!client.claim(make_claim(make_id(number)))) REQUIRE(Clock::now() < deadline);
}

TEST_CASE("a claim is reported as possibly applied if the wait for the synchronous standby is cancelled") {
    PostgresServer server;
    const auto database = open(server.url(), 20s);
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    wait_until_available(client, 1);
    set_synchronous_standby(server, "missing");
    // After the cancellation, the server reports a successful commit and only warns that it was not replicated.
    std::jthread administrator([&] {
        const auto deadline = Clock::now() + 15s;
        while (server.query("SELECT bool_or(pg_cancel_backend(pid)) " + waiting_sessions_sql()) != "t")
            if (Clock::now() > deadline) return;
    });
    const auto outcome = client.claim(make_claim(make_id(2)));
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().certainty == StoreError::Certainty::uncertain);
    CHECK(outcome.error().detail.find("standby") != std::string::npos);
    set_synchronous_standby(server, "");
    wait_until_available(client, 3);
}

TEST_CASE("the number of abandoned sessions that are still waiting in PostgreSQL is limited") {
    PostgresServer server;
    const auto database = open(server.url(), 500ms);  // Each session must connect and reach its commit in this time.
    REQUIRE(open(server.url(), 5s)->migrate().has_value());
    Client client(*database);
    wait_until_available(client, 1);
    set_synchronous_standby(server, "missing");
    // Each claim leaves a session waiting for the missing standby. Send claims until the backend reaches its limit of
    // such sessions, and then check that further claims open no more.
    const auto deadline = Clock::now() + 30s;
    std::uint32_t number = 10;
    for (bool limit_reached = false; !limit_reached; ++number) {
        REQUIRE(Clock::now() < deadline);
        const auto outcome = client.claim(make_claim(make_id(number)));
        REQUIRE(outcome.has_error());
        limit_reached = outcome.error().detail.find("too many timed-out queries") != std::string::npos;
    }
    for (const auto until = Clock::now() + 1s; Clock::now() < until; ++number)
        REQUIRE(client.claim(make_claim(make_id(number))).has_error());
    const auto waiting = std::stoi(server.query("SELECT count(*) " + waiting_sessions_sql()));
    CHECK(waiting == 2);
    set_synchronous_standby(server, "");
    wait_until_available(client, 100'000);
}

TEST_CASE("the next server is tried if commits hang") {
    PostgresServer replaced;  // a former primary whose standby now follows the new primary
    PostgresServer current;
    for (const auto* server : {&replaced, &current}) REQUIRE(open(server->url(), 5s)->migrate().has_value());
    set_synchronous_standby(replaced, "missing");
    const auto url = "postgresql://postgres@127.0.0.1:" + std::to_string(replaced.port()) +
                     ",127.0.0.1:" + std::to_string(current.port()) + "/postgres";
    const auto database = open(url, 500ms);
    Client client(*database);
    REQUIRE(client.claim(make_claim(make_id(1))).has_error());
    wait_until_available(client, 2);
    CHECK(current.query("SELECT count(*) > 0 FROM pg_stat_activity WHERE application_name = 'oncegate'") == "t");
}

}  // namespace
}  // namespace oncegate::test::postgres_waiting_pgtest
