// Since schema version 5, state is stored in columns. On SQLite, version 4 rows and instances remain compatible.
// postgres/upgrade_pgtest.cpp covers version 4 rows on PostgreSQL, where the upgrade requires downtime.
#include <fmt/format.h>

#include "store/sqlite/connection.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_store.hpp"
#include "support/store/stores.hpp"

namespace oncegate::test::state_columns_test {
namespace {

using store::Reschedule;
using store::WriteResult;
using namespace std::chrono_literals;

/// A store that the test can also change with SQL.
struct Fixture {
    explicit Fixture(Kind kind) : is_sqlite(kind == Kind::sqlite), sut(make_store(kind)), client(sut->database()) {}

    void sql(const std::string& text) const {
        if (is_sqlite) {
            auto connection = store::SqliteConnection::open(sut->url().substr(std::string("sqlite:").size()), 2s);
            REQUIRE(connection->run(text.c_str()) == SQLITE_OK);
        } else {
            store_query(fmt::format("SET search_path TO {}; {}", sut->schema(), text));
        }
    }

    void downgrade_to_version_4() const {
        sql("DELETE FROM schema_migrations WHERE version >= 5; ALTER TABLE requests DROP COLUMN maybe_executed;"
            "DROP INDEX records_open; DROP TRIGGER clear_summary; ALTER TABLE records DROP COLUMN summary;"
            "ALTER TABLE requests DROP COLUMN missing_route_count; ALTER TABLE records DROP COLUMN committed_owner");
    }

    void add_dead_letter(std::uint32_t number, const std::string& reason) {
        require_claimed(client.claim(with_request(make_claim(make_id(number)))));
        REQUIRE(client.execute(Reschedule{make_id(number), 0, std::nullopt, reason}) == WriteResult::applied);
    }

    store::FencingToken add_committed(std::uint32_t number) {
        const auto claim = make_claim(make_id(number));
        require_claimed(client.claim(claim));
        auto completion = make_completion(make_token(claim), "paid");
        completion.by = store::Complete::By::upstream;
        REQUIRE(write_status(client.complete(completion)) == WriteResult::applied);
        return make_token(claim);
    }

    store::DeliveryStatus status(std::uint32_t number) {
        return client.execute(store::FindRequest{make_id(number)}).value();
    }

    bool is_sqlite;
    std::unique_ptr<StoreUnderTest> sut;
    Client client;
};

TEST_CASE("an instance on schema version 5 does not leave a summary on a reused key") {
    Fixture db(Kind::sqlite);
    auto claim = make_claim(make_id(1));
    claim.summary = "the first request";
    require_claimed(db.client.claim(claim));
    db.sql("UPDATE records SET created_at = created_at + 1");
    CHECK(require_record(db.client.lookup(claim.id)).summary.empty());
}

TEST_CASE("rescheduling a stored request overwrites its previous delivery state", "[R62][R63]") {
    Fixture db(GENERATE(values(every_store)));
    db.add_dead_letter(1, "404");
    Reschedule command{make_id(1), 0, std::nullopt, "502"};
    command.maybe_executed = true;
    command.missing_route_count = 9;
    db.client.execute(command);
    CHECK(db.status(1).maybe_executed);
    CHECK(db.status(1).missing_route_count == 9);
    // Instances built for schema version 4 do not read the `maybe_executed` flag and look for this prefix instead.
    CHECK(db.status(1).reason == "perhaps executed: 502");

    db.client.execute(Reschedule{make_id(1), 0, std::nullopt, "404"});
    CHECK_FALSE(db.status(1).maybe_executed);
    CHECK(db.status(1).missing_route_count == 0);
}

TEST_CASE("stored state does not depend on the wording of the 'reason' column") {
    Fixture db(GENERATE(Kind::sqlite, Kind::postgres));
    const auto token = db.add_committed(1);
    db.add_dead_letter(2, "404");
    Reschedule command{make_id(2), 0, std::nullopt, "502"};
    command.maybe_executed = true;
    db.client.execute(command);
    db.sql("UPDATE records SET reason = 'reworded'");
    db.sql("UPDATE requests SET reason = 'reworded'");
    CHECK(require_record(db.client.lookup(make_id(1))).upstream_committed);
    CHECK(write_status(db.client.release(token)) == WriteResult::committed);
    CHECK(db.status(2).maybe_executed);
}

TEST_CASE("an upgrade from version 4 migrates the state that was encoded in reason strings") {
    Fixture db(Kind::sqlite);
    // These are the reason texts that version 4 wrote.
    db.add_dead_letter(1, "perhaps executed: it was being sent");
    db.add_dead_letter(2, "no route 'it's 7' keeps requests any more; times looked: 10");
    db.add_dead_letter(3, "the upstream answered 404");
    const auto token = db.add_committed(4);
    db.downgrade_to_version_4();
    REQUIRE(db.sut->database().migrate().has_value());

    db.sql("UPDATE requests SET reason = 'reworded'");
    for (const auto number : {1U, 2U, 3U}) {
        CHECK(db.status(number).maybe_executed == (number == 1));
        CHECK(db.status(number).missing_route_count == (number == 2 ? 10U : 0U));
    }
    CHECK(write_status(db.client.complete(make_completion(token, "other"))) == WriteResult::committed);
    const auto record = require_record(db.client.lookup(make_id(4)));
    CHECK(record.upstream_committed);
    CHECK(record.response->body == "paid");
}

TEST_CASE("rows written by an instance on schema version 4 are read correctly after the schema upgrade") {
    Fixture db(Kind::sqlite);
    SECTION("the instance dead-letters a request that may have been executed") {
        db.add_dead_letter(1, "404");
        db.sql("UPDATE requests SET reason = 'perhaps executed: it was being sent'");
        CHECK(db.status(1).maybe_executed);
    }
    SECTION("the instance reuses the row of a committed record for another claim") {
        auto token = db.add_committed(1);
        db.sql("UPDATE records SET reason = '', owner = substr(id, 1, 16)");
        std::copy_n(token.id.begin(), token.owner.size(), token.owner.begin());
        CHECK(write_status(db.client.complete(make_completion(token, "paid"))) == WriteResult::applied);
    }
}

}  // namespace
}  // namespace oncegate::test::state_columns_test
