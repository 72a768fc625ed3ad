// Commits that a real PostgreSQL does not finish: what waits for a standby that never comes (R57, R70).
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

/// From now on every commit on this server waits for a standby of that name; an empty one: for none.
void wait_for_standby(const PostgresServer& server, const std::string& name) {
    server.query("ALTER SYSTEM SET synchronous_standby_names = '" + name + "'");
    server.query("SELECT pg_reload_conf()");
    const auto deadline = Clock::now() + 20s;
    while (server.query("SHOW synchronous_standby_names") != name) REQUIRE(Clock::now() < deadline);
    // Commits wait only after the checkpointer has reloaded the setting, which it does before it starts a checkpoint.
    if (!name.empty()) server.query("CHECKPOINT");
}

std::string sessions_that_wait() { return "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"; }

void until_claimed(Client& client, std::uint32_t number) {
    const auto deadline = Clock::now() + 30s;
    while (!client.claim(claim_of(id_of(number)))) REQUIRE(Clock::now() < deadline);
}

TEST_CASE("a claim whose session was made to give up waiting for the standby is not granted", "[R57]") {
    PostgresServer server;
    const auto database = open(server.url(), 20s);
    REQUIRE(database->migrate().has_value());
    Client client(*database);
    until_claimed(client, 1);
    wait_for_standby(server, "nobody");
    // The server then reports success, and warns that it is none.
    std::jthread administrator([&] {
        const auto deadline = Clock::now() + 15s;
        while (server.query("SELECT bool_or(pg_cancel_backend(pid)) " + sessions_that_wait()) != "t")
            if (Clock::now() > deadline) return;
    });
    const auto outcome = client.claim(claim_of(id_of(2)));
    REQUIRE(outcome.has_error());
    CHECK(outcome.error().certainty == StoreError::Certainty::uncertain);
    CHECK(outcome.error().detail.find("standby") != std::string::npos);
    wait_for_standby(server, "");
    until_claimed(client, 3);
}

TEST_CASE("sessions that go on waiting in the server are few however long it lasts", "[R70]") {
    PostgresServer server;
    const auto database = open(server.url(), 500ms);  // Each session must connect and reach its commit in this time.
    REQUIRE(open(server.url(), 5s)->migrate().has_value());
    Client client(*database);
    until_claimed(client, 1);
    wait_for_standby(server, "nobody");
    // Until it says so; then it keeps to that.
    const auto deadline = Clock::now() + 30s;
    std::uint32_t number = 10;
    for (bool keeps_away = false; !keeps_away; ++number) {
        REQUIRE(Clock::now() < deadline);
        const auto outcome = client.claim(claim_of(id_of(number)));
        REQUIRE(outcome.has_error());
        keeps_away = outcome.error().detail.find("still has not answered") != std::string::npos;
    }
    for (const auto until = Clock::now() + 1s; Clock::now() < until; ++number)
        REQUIRE(client.claim(claim_of(id_of(number))).has_error());
    const auto waiting = std::stoi(server.query("SELECT count(*) " + sessions_that_wait()));
    CHECK(waiting == 4);
    wait_for_standby(server, "");
    until_claimed(client, 100'000);
}

TEST_CASE("where commits hang the next server of the list is tried", "[R70]") {
    PostgresServer replaced;  // a primary that was replaced and does not know: its standby follows another one now
    PostgresServer current;
    for (const auto* server : {&replaced, &current}) REQUIRE(open(server->url(), 5s)->migrate().has_value());
    wait_for_standby(replaced, "gone");
    const auto url = "postgresql://postgres@127.0.0.1:" + std::to_string(replaced.port()) +
                     ",127.0.0.1:" + std::to_string(current.port()) + "/postgres";
    const auto database = open(url, 500ms);
    Client client(*database);
    REQUIRE(client.claim(claim_of(id_of(1))).has_error());
    until_claimed(client, 2);
    CHECK(current.query("SELECT count(*) > 0 FROM pg_stat_activity WHERE application_name = 'oncegate'") == "t");
}

}  // namespace
}  // namespace oncegate::test::postgres_waiting_pgtest
