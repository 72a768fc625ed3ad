// Tests expiry, queue polls, counts and listings while other transactions hold snapshots and row locks.
#include <fmt/format.h>

#include "store/postgres/client/handles.hpp"
#include "support/catch.hpp"
#include "support/skip.hpp"
#include "support/store/postgres_store.hpp"

namespace oncegate::test::postgres_scan_pgtest {
namespace {

using namespace std::chrono_literals;

struct Fixture {
    std::unique_ptr<StoreUnderTest> sut = make_store(Kind::postgres);
    std::unique_ptr<Client> client = std::make_unique<Client>(sut->database());

    std::string sql(const std::string& text) const {
        return store_query(fmt::format("SET search_path TO {}; {}", table_path(sut->schema()), text));
    }
    int count(const std::string& table) const { return std::stoi(sql("SELECT count(*) FROM " + table)); }

    /// Runs a statement in a transaction that stays open until the result is destroyed.
    store::PgConn hold(const std::string& statement) const {
        store::PgConn connection(PQconnectdb(store_url().c_str()));
        const auto text = fmt::format("SET search_path TO {}; BEGIN ISOLATION LEVEL REPEATABLE READ; {}",
                                      table_path(sut->schema()), statement);
        const store::PgResult result(PQexec(connection.get(), text.c_str()));
        REQUIRE(PQresultStatus(result.get()) == PGRES_TUPLES_OK);
        return connection;
    }

    /// Inserts the records `first` to `last`, which were created `age` ago and expired at once. A completed record has
    /// a response and an entity lock. Any other has a request that awaits delivery.
    void add(int first, int last, const std::string& state, store::milliseconds age,
             const std::string& route = "payments") const {
        const auto* others = state == "completed" ? R"(
            INSERT INTO responses SELECT ms, id, '', '' FROM added;
            INSERT INTO entity_locks SELECT ms, id, '', id FROM added)"
                                                  : R"(
            INSERT INTO requests (id, created_ms, due_ms, acknowledged, entity, sequence, head, body)
            SELECT id, ms, ms, true, '', '', '', '' FROM added)";
        sql(fmt::format(R"(
            CREATE TEMPORARY TABLE added AS SELECT short_id(full_id) AS id, full_id, now_ms() - {} AS ms
            FROM generate_series({}, {}) n, sha256(convert_to('record ' || n, 'UTF8')) full_id;
            INSERT INTO records (id, full_id, owner, fingerprint, route, state, created_ms, lease_until_ms, expires_ms,
                                 ttl_ms, tombstone_ms)
            SELECT id, full_id, '', '', '{}', '{}', ms, ms, ms, 0, 0 FROM added; {})",
                        age.count(), first, last, route, state, others));
    }

    /// Makes every scan of the records on the route "slow" time out, as a large number of dead index entries would.
    void slow_down_scans() const {
        sql(R"(CREATE FUNCTION pause() RETURNS boolean LANGUAGE plpgsql STABLE AS
                   'BEGIN PERFORM pg_sleep(0.5) WHERE current_query() !~ ''TABLESAMPLE''; RETURN true; END';
               ALTER VIEW record_status RENAME TO original;
               CREATE VIEW record_status AS SELECT * FROM original WHERE route <> 'slow' OR pause())");
    }

    /// Returns the number of entries that scans have read from an index. A session reports its share when it ends.
    int entries_read(const std::string& index) {
        client.reset();
        while (count("pg_stat_activity WHERE backend_type = 'client backend' AND xact_start IS NULL") > 0) continue;
        client = std::make_unique<Client>(sut->database());
        return std::stoi(sql(fmt::format("SELECT pg_stat_get_tuples_returned('{}'::regclass)", index)));
    }

    std::size_t dequeue() const { return client->execute(store::DequeueDue{8, 24h}).size(); }
};

TEST_CASE("periodic scans do not read the rows that an old snapshot retains again in each step") {
    if (store_is_distributed()) return test::skip("on Citus, the statistics are on the workers");
    constexpr int dead_rows = 2000;
    constexpr int steps = 50;
    Fixture db;
    db.add(1, dead_rows, "completed", 1h);
    db.add(dead_rows + 1, 2 * dead_rows, "unknown", 1h);
    const auto backup = db.hold("SELECT 1");
    db.sql("DELETE FROM requests");
    CHECK(reap_all(*db.client) == 2 * dead_rows);
    for (const std::string index : {"records_by_expiry", "entity_locks_by_expiry", "requests_by_due_time"}) {
        const auto before = db.entries_read(index);
        for (int step = 0; step < steps; ++step) {
            if (index == "requests_by_due_time") {
                db.dequeue();
            } else {
                reap_all(*db.client);
            }
        }
        INFO(index);
        CHECK(db.entries_read(index) - before < steps * dead_rows / 2);
    }
}

TEST_CASE("the leader does not write its row in each expiry step") {
    Fixture db;
    const auto version = [&] { return std::stoi(db.sql("SELECT (ctid::text::point)[1] FROM maintenance_leader")); };
    const auto backup = db.hold("SELECT 1");
    for (int step = 0; step < 20; ++step) reap_all(*db.client);
    CHECK(version() < 10);
}

TEST_CASE("rows that appear before the position of a scan are processed") {
    Fixture db;
    db.add(1, 1, "unknown", 1h);
    CHECK(reap_all(*db.client) == 0);
    CHECK(db.dequeue() == 1);

    db.sql("DELETE FROM requests");  // Record 1 no longer awaits delivery.
    db.add(2, 4, "completed", 2h);
    db.add(5, 6, "unknown", 2h);
    db.sut->advance(1min);
    CHECK(reap_all(*db.client) == 4);
    CHECK(db.count("entity_locks") == 0);
    CHECK(db.dequeue() == 2);
}

TEST_CASE("locked rows do not stop the expiry of other rows, and expire when they are released") {
    const std::string table = GENERATE("records", "responses", "entity_locks");
    Fixture db;
    db.add(1, 20, "completed", 1h);
    auto other = db.hold(fmt::format("SELECT FROM {}, maintenance_leader LIMIT 5 FOR UPDATE", table));
    while (db.client->execute(store::Reap{4}).more && db.count(table) > 5) continue;
    CHECK(db.count(table) == 5);
    const store::PgResult rollback(PQexec(other.get(), "ROLLBACK"));
    for (int sweep = 0; sweep < 2; ++sweep) {  // The first sweep may already have passed the rows.
        db.sut->advance(1min);
        reap_all(*db.client);
    }
    for (const auto* name : {"records", "responses", "entity_locks"}) CHECK(db.count(name) == 0);
}

TEST_CASE("locked requests do not stop the delivery of other requests, and are delivered when they are released") {
    Fixture db;
    db.add(1, 10, "unknown", 1h);
    auto other = db.hold("SELECT FROM requests FOR UPDATE");
    db.add(11, 13, "unknown", 30min);
    std::size_t dequeued = 0;
    for (int poll = 0; poll < 20 && dequeued < 3; ++poll) dequeued += db.dequeue();
    CHECK(dequeued == 3);
    const store::PgResult rollback(PQexec(other.get(), "ROLLBACK"));
    for (int poll = 0; poll < 3; ++poll) {
        db.sut->advance(1min);
        dequeued += db.dequeue();
    }
    CHECK(dequeued == 13);
}

TEST_CASE("a range whose scan times out delays neither newer rows nor, for ever, its own") {
    if (store_is_distributed()) return test::skip("the test replaces a view and does not support Citus");
    Fixture db;
    db.add(1, 1, "completed", 1h, "slow");
    db.slow_down_scans();
    CHECK(reaped_count(db.client->reap(100)) == 0);
    db.add(2, 2, "completed", -1min);
    db.sut->advance(2min);
    CHECK(reaped_count(db.client->reap(100)) == 1);
    for (int step = 0; step < 500 && reap_all(*db.client) == 0; ++step) db.sut->advance(1min);
    CHECK(db.count("records") == 0);
}

TEST_CASE("counts and listings follow the known and the new open records when a full scan times out") {
    if (store_is_distributed()) return test::skip("the test replaces a view and does not support Citus");
    Fixture db;
    db.add(1, 3, "in_flight", 1h);
    CHECK(db.client->execute(store::CountRecords{}).value().in_flight == 3);
    db.add(4, 4, "in_flight", 2h, "slow");
    db.slow_down_scans();
    db.sql("DELETE FROM records WHERE id = (SELECT id FROM records WHERE route <> 'slow' LIMIT 1)");
    for (const auto number : {5U, 6U, 7U}) require_claimed(db.client->claim(make_claim(make_id(number))));
    CHECK(db.client->execute(store::CountRecords{}).value().in_flight == 5);

    store::ListRecords list;
    list.route = "create-payment";
    list.states = {core::State::in_flight};
    const auto page = db.client->execute(list);
    CHECK(page.records.size() == 3);
    CHECK(!page.next.empty());
}

}  // namespace
}  // namespace oncegate::test::postgres_scan_pgtest
