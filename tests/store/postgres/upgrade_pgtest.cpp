// Upgrades databases that the migrations of earlier releases created, with rows in the formats of those releases.
#include <fmt/format.h>

#include <future>

#include "core/record/attempt_token.hpp"
#include "core/record/derived_key.hpp"
#include "store/record_codec.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_store.hpp"

namespace oncegate::test::postgres_upgrade_pgtest {
namespace {

using core::State;
using store::WriteResult;
using namespace std::chrono_literals;

/// The numbers of the records in an old database.
enum Number : std::uint32_t {
    running,
    lease_expired,
    marked_unknown,
    completed,
    completed_late,
    not_replayable,
    tombstone,
    expired_with_tombstone,
    expired,
    chunked,
    committed,
    dead_letter,
    acknowledged,
};

/// A record with a TTL of 100 minutes. Times are minutes relative to the upgrade.
struct OldRecord {
    Number number;
    int state;  ///< 0 in flight, 1 unknown, 2 completed, 3 not replayable, 4 tombstone
    int created;
    int lease_until;
    std::optional<int> completed;
    int tombstone_period;
    std::optional<State> expected_state;
    int expected_end;  ///< when the record and any tombstone have expired, unless it awaits delivery
};

constexpr int ttl = 100;

const OldRecord old_records[] = {
    {running, 0, -5, 30, {}, 0, State::in_flight, 130},
    {lease_expired, 0, -20, -19, {}, 0, State::unknown, 81},
    {marked_unknown, 1, -150, -40, {}, 15, State::unknown, 75},
    {completed, 2, -30, -29, -29, 0, State::completed, 70},
    {completed_late, 2, -120, -10, -11, 20, State::completed, 109},
    {not_replayable, 3, -10, -9, -9, 0, State::not_replayable, 90},
    {tombstone, 4, -200, -199, {}, 160, State::tombstone, 60},
    {expired_with_tombstone, 2, -110, -109, -109, 50, State::tombstone, 40},
    {expired, 2, -300, -299, -299, 0, std::nullopt, -200},
    {chunked, 2, -15, -14, -14, 0, State::completed, 85},
    {committed, 2, -12, -11, -11, 0, State::completed, 88},
    {dead_letter, 1, -60, -50, {}, 0, State::unknown, 50},
    {acknowledged, 0, -500, -499, {}, 0, State::unknown, -399},
};

constexpr const char* trace_id = "4bf92f3577b34da6a3ce929d0e0e4736";
const auto entity = make_id(1000);
const auto deleted = make_id(1001);

template <class Bytes>
std::string bytea(const Bytes& bytes) {
    return "'\\x" + base::to_hex({reinterpret_cast<const std::uint8_t*>(bytes.data()), bytes.size()}) + "'";
}

/// Returns every byte value, followed by a text that identifies the use.
std::string binary(const std::string& suffix) {
    std::string bytes;
    for (int value = 0; value < 256; ++value) bytes.push_back(static_cast<char>(value));
    return bytes + suffix;
}

store::FencingToken token(Number number) {
    return {make_id(number), store::OwnerToken{1, static_cast<std::uint8_t>(number)}, 2, 0, true};
}

std::string attempt_token(Number number) { return core::attempt_token(make_id(number), token(number).owner, 2); }

std::string inline_body(Number number) { return number == chunked ? "" : binary(std::to_string(number)); }

/// A database with the schema and the data of an earlier version.
class OldDatabase {
 public:
    explicit OldDatabase(int old_version) : version(old_version) {
        schema.create_version(version);
        now_ms_ = std::stoll(store_query("SELECT floor(extract(epoch FROM now()) * 1000)"));
        if (version > 1) schema.query("SELECT turn_generation(1, now()); SELECT turn_generation(2, now())");
        std::string sql;
        for (const auto& record : old_records) sql += version == 1 ? version_1_sql(record) : partition_sql(record);
        for (const int index : {0, 1}) {
            sql += fmt::format("INSERT INTO chunks (id, owner, piece, bytes) VALUES ({}, {}, {}, {});",
                               bytea(make_id(chunked)), bytea(token(chunked).owner), index,
                               bytea(binary(fmt::format("chunk {}", index))));
        }
        schema.query(version == 1 ? sql : sql + other_tables_sql());
    }

    void upgrade() const {
        CHECK(error_message(database->check()).find("run `oncegate migrate`") != std::string::npos);
        REQUIRE(error_message(database->migrate()) == "");
        REQUIRE(error_message(database->check()) == "");
    }

    std::int64_t ms(int minutes) const { return now_ms_ + minutes * 60'000; }

    const int version;
    const TemporarySchema schema;
    const std::unique_ptr<store::Database> database = schema.open();

 private:
    std::string time(std::optional<int> minutes) const {
        return minutes ? fmt::format("timestamptz 'epoch' + interval '{} milliseconds'", ms(*minutes)) : "NULL";
    }

    static constexpr const char* common_columns =
        "id, owner, attempt, state, route, fingerprint, reason, created_at, lease_until, expires_at, remembered_until,"
        " due_at, completed_at, chunks, body_bytes";

    std::string common_values(const OldRecord& record) const {
        // Version 5 does not depend on this reason, but earlier versions do.
        const bool is_marked = record.number == committed && version < 5;
        const auto expires = record.created + ttl;
        return fmt::format("{}, {}, 2, {}, 'payments', {}, '{}', {}, {}, {}, {}, {}, {}, {}, {}",
                           bytea(make_id(record.number)), bytea(token(record.number).owner), record.state,
                           bytea(store::encode_fingerprint(make_fingerprint("POST /v1/payments"))),
                           is_marked ? "committed by the upstream" : "a reason", time(record.created),
                           time(record.lease_until), time(expires), time(expires + record.tombstone_period),
                           time(expires), time(record.completed), record.number == chunked ? 2 : 0,
                           record.number == chunked ? 526 : inline_body(record.number).size());
    }

    static std::string response_values(const OldRecord& record) {
        if (record.state != 2) return "NULL, NULL";
        return bytea(store::encode_head(*make_response(""))) + ", " + bytea(inline_body(record.number));
    }

    std::string version_1_sql(const OldRecord& record) const {
        return fmt::format("INSERT INTO records ({}, claim_rules, head, body) VALUES ({}, 0, {});", common_columns,
                           common_values(record), response_values(record));
    }

    std::string partition_sql(const OldRecord& record) const {
        const auto partition = record.number % 3;
        auto sql = fmt::format("INSERT INTO records_{} ({}, trace_id) VALUES ({}, '{}');", partition, common_columns,
                               common_values(record), trace_id);
        const auto id = bytea(make_id(record.number));
        if (record.state == 2) {
            sql += fmt::format("INSERT INTO responses_{} (owner, id, head, body) VALUES ({}, {}, {});", partition,
                               bytea(token(record.number).owner), id, response_values(record));
        }
        if (record.number == committed && version >= 5)
            sql += fmt::format("UPDATE records_{} SET committed_owner = owner WHERE id = {};", partition, id);
        return sql;
    }

    std::string request_sql(Number number, const char* reason) const {
        return fmt::format(
            "INSERT INTO requests (id, created_at, due_at, tries, given_up, acknowledged, reason, entity, sequence,"
            " head, body) VALUES ({}, {}, {}, 3, {}, true, '{}', {}, '7', {}, {});",
            bytea(make_id(number)), time(old_records[number].created), time(-1), number == dead_letter, reason,
            bytea(entity), bytea(binary("head")), bytea(binary("body")));
    }

    std::string other_tables_sql() const {
        auto sql = fmt::format(
            "INSERT INTO checkpoints VALUES ({0}, {1}, {2}, 'CHARGED', '{{\"charge\": 7}}');"
            "INSERT INTO turns VALUES ({3}, '5', {0}, {2}); INSERT INTO withdrawn VALUES ({4}, {5}, 'erased');",
            bytea(make_id(running)), time(old_records[running].created), time(95), bytea(entity), bytea(deleted),
            time(0));
        if (version < 5) {
            return sql + request_sql(dead_letter, "perhaps executed: reset") +
                   request_sql(acknowledged, "no route ''payments'' keeps requests any more; times looked: 4");
        }
        return sql + request_sql(dead_letter, "reset") + request_sql(acknowledged, "no route") +
               "UPDATE requests SET maybe_executed = given_up, missing_route_count = 4 * (NOT given_up)::int";
    }

    std::int64_t now_ms_ = 0;
};

void check_response(Client& client, const store::Record& record, Number number) {
    REQUIRE(record.response);
    CHECK(store::encode_head(*record.response) == store::encode_head(*make_response("")));
    CHECK(record.response->body == inline_body(number));
    CHECK(record.response->body_bytes == (number == chunked ? 526 : inline_body(number).size()));
    REQUIRE(record.response->chunks == (number == chunked ? 2 : 0));
    for (std::uint32_t index = 0; index < record.response->chunks; ++index)
        CHECK(chunk_data(client.get_chunk(record, index)) == binary(fmt::format("chunk {}", index)));
}

void check_record(const OldDatabase& old, Client& client, const OldRecord& expected) {
    const auto number = expected.number;
    // Version 1 has no stored requests, so nothing prevents the expiry of that record.
    if (!expected.expected_state || (number == acknowledged && old.version == 1)) {
        CHECK(is_absent(client.lookup(make_id(number))));
        return;
    }
    const auto record = require_record(client.lookup(make_id(number)));
    CHECK(record.state == *expected.expected_state);
    CHECK(record.route == "payments");
    CHECK(record.attempt == 2);
    CHECK(record.owner == token(number).owner);
    CHECK(record.fingerprint == make_fingerprint("POST /v1/payments"));
    CHECK(record.created_ms == old.ms(expected.created));
    CHECK(record.lease_until_ms == old.ms(expected.lease_until));
    CHECK(record.expires_ms == old.ms((number == completed_late ? *expected.completed : expected.created) + ttl));
    CHECK(record.completed_ms.value_or(0) == (expected.completed ? old.ms(*expected.completed) : 0));
    CHECK(record.upstream_committed == (number == committed));
    CHECK(std::string(record.trace.trace()) == (old.version == 1 ? "" : trace_id));
    if (number == marked_unknown || number == not_replayable) CHECK(record.reason == "a reason");
    if (record.state == State::completed) check_response(client, record, number);
}

TEST_CASE("an upgrade preserves every record and its response", "[R74]") {
    const OldDatabase old(GENERATE(1, 4, 5));
    old.upgrade();
    Client client(*old.database);
    for (const auto& record : old_records) {
        CAPTURE(old.version, record.number);
        check_record(old, client, record);
    }
    CHECK(write_status(client.complete(make_completion(token(committed), "other"))) == WriteResult::committed);
    CHECK(write_status(client.complete(make_completion(token(running), "done"))) == WriteResult::applied);
    CHECK(require_existing(client.claim(make_claim(make_id(completed)))).state == State::completed);
}

TEST_CASE("an upgrade does not change when records expire", "[R104][R106][R107]") {
    const OldDatabase old(GENERATE(1, 4, 5));
    old.upgrade();
    Client client(*old.database);
    const auto is_absent_at = [&](Number number, std::int64_t now_ms) {
        old.schema.query(
            fmt::format("CREATE OR REPLACE FUNCTION now_ms() RETURNS bigint LANGUAGE sql STABLE RETURN {}", now_ms));
        reap_all(client);
        return is_absent(client.lookup(make_id(number)));
    };
    std::vector<OldRecord> records(std::begin(old_records), std::end(old_records));
    std::ranges::sort(records, {}, &OldRecord::expected_end);
    for (const auto& record : records) {
        CAPTURE(old.version, record.number);
        const bool awaits_delivery = record.number == acknowledged && old.version > 1;
        CHECK_FALSE(is_absent_at(record.number, old.ms(record.expected_end) - 1));
        CHECK(is_absent_at(record.number, old.ms(record.expected_end)) == !awaits_delivery);
    }
    CHECK(old.schema.query("SELECT count(*) FROM records") == (old.version > 1 ? "1" : "0"));
    CHECK(old.schema.query("SELECT count(*) FROM chunks") == "0");
}

TEST_CASE("an upgrade preserves stored requests, checkpoints, entity locks, invalidations and the log secret",
          "[R57][R63]") {
    const OldDatabase old(GENERATE(4, 5));
    CAPTURE(old.version);
    const auto secret = old.database->log_secret();
    REQUIRE_FALSE(secret.empty());
    old.upgrade();
    CHECK(old.database->log_secret() == secret);
    Client client(*old.database);
    CHECK(client.execute(store::PollInvalidations{}).listed == std::vector{store::Invalidation{deleted, old.ms(0)}});

    const auto dead_letters = client.execute(store::ListDeadLetters{});
    REQUIRE(dead_letters.size() == 1);
    CHECK(dead_letters[0].id == make_id(dead_letter));
    CHECK(dead_letters[0].tries == 3);
    CHECK(dead_letters[0].maybe_executed);
    CHECK(dead_letters[0].reason.ends_with("reset"));
    CHECK(dead_letters[0].due_ms == old.ms(old_records[dead_letter].expected_end));

    const auto status = client.execute(store::FindRequest{make_id(acknowledged)}).value();
    CHECK(status.due_ms == old.ms(-1));
    CHECK(status.missing_route_count == 4);
    CHECK_FALSE(status.maybe_executed);
    const auto due = client.execute(store::DequeueDue{});
    REQUIRE(due.size() == 1);
    CHECK(due[0].id == make_id(acknowledged));
    CHECK(due[0].tries == 4);
    CHECK(due[0].request.head == binary("head"));
    CHECK(due[0].request.body == binary("body"));
    CHECK(due[0].request.entity == std::string(entity.begin(), entity.end()));
    CHECK(due[0].request.sequence == "7");

    const auto checkpoint =
        client.execute(store::GetCheckpoint{make_id(running), old.ms(old_records[running].created)}).value();
    CHECK(checkpoint.name == "CHARGED");
    CHECK(checkpoint.state == "{\"charge\": 7}");

    using Status = store::LockEntity::Status;
    CHECK(old.schema.query("SELECT expires_ms FROM entity_locks") == std::to_string(old.ms(95)));
    CHECK(client.execute(store::LockEntity{entity, "6", make_id(acknowledged)}) == Status::busy);
    REQUIRE(write_status(client.release(token(running))) == WriteResult::applied);
    CHECK(client.execute(store::LockEntity{entity, "4", make_id(acknowledged)}) == Status::superseded);
    CHECK(client.execute(store::LockEntity{entity, "6", make_id(acknowledged)}) == Status::acquired);
}

TEST_CASE("after an upgrade, a role can read the same data as before, and no more", "[R39]") {
    const TemporaryRole reader;
    const OldDatabase old(5);
    const std::string granted = GENERATE("records", "responses", "requests", "chunks");
    old.schema.query(fmt::format("GRANT SELECT ON {} TO {}", granted, reader.name()));
    old.upgrade();
    for (const std::string table : {"records", "responses", "requests", "chunks"}) {
        CAPTURE(granted, table);
        CHECK(old.schema.query(fmt::format("SELECT has_table_privilege('{}', '{}', 'SELECT')", reader.name(), table)) ==
              (table == granted ? "t" : "f"));
    }
}

TEST_CASE("an upgrade preserves the privileges of the proxy's role and of an upstream's role", "[R39]") {
    const TemporaryRole proxy;
    const TemporaryRole upstream;
    const OldDatabase old(GENERATE(4, 5));
    old.schema.query(
        fmt::format("GRANT USAGE ON SCHEMA {0} TO {1}, {2}; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN "
                    "SCHEMA {0} TO {1};"
                    "GRANT EXECUTE ON FUNCTION complete, checkpoint, recovery_point, derived_key TO {2}",
                    old.schema.name(), proxy.name(), upstream.name()));
    const auto as_upstream = [&](const std::string& sql) {
        return run_sql(upstream.url(), fmt::format("SET search_path TO {}; {}", old.schema.name(), sql));
    };
    const auto derive_key = fmt::format("SELECT derived_key('{}', 'charge')", attempt_token(running));
    const auto key = as_upstream(derive_key);
    old.upgrade();

    CHECK(as_upstream(derive_key) == key);
    CHECK(as_upstream(fmt::format("SELECT name FROM recovery_point('{}')", attempt_token(running))) == "CHARGED");
    as_upstream(fmt::format("SELECT checkpoint('{}', 'SHIPPED', '1')", attempt_token(running)));
    as_upstream(fmt::format("SELECT complete('{}', 201, '[]', 'paid')", attempt_token(running)));
    for (const std::string table : {"records", "responses", "record_status", "requests", "live_requests", "chunks"})
        CHECK_THROWS_WITH(as_upstream("SELECT FROM " + table),
                          Catch::Matchers::StartsWith("ERROR:  permission denied"));

    const auto database = old.schema.open(proxy.url());
    CHECK(error_message(database->check()) == "");
    CHECK(error_message(database->migrate()) == "");
    CHECK_FALSE(database->log_secret().empty());
    Client client(*database);
    CHECK(client.probe().has_value());
    CHECK(require_record(client.lookup(make_id(running))).response->body == "paid");
    const auto claim = with_request(make_claim(make_id(100)));
    require_claimed(client.claim(claim));
    CHECK(client.execute(store::LockEntity{entity, "6", claim.id}) == store::LockEntity::Status::acquired);
    CHECK(write_status(client.put_chunk(make_token(claim), 0, "chunk")) == WriteResult::applied);
    CHECK(write_status(client.complete(make_completion(make_token(claim), "done"))) == WriteResult::applied);
    CHECK(write_status(client.delete_record(claim.id)) == WriteResult::applied);
    CHECK(client.execute(store::DequeueDue{}).size() == 1);
    CHECK(client.execute(store::PollInvalidations{}).listed.size() == 2);
    CHECK(client.execute(store::CountRecords{}));
    CHECK(reap_all(client) == 2);
}

/// Returns one sorted line for each object in the schema, without the schema name and without grants to roles.
std::string describe(const TemporarySchema& schema) {
    const std::string distribution =
        "UNION ALL SELECT concat_ws(' ', relname, partkey) FROM pg_dist_partition JOIN relations ON oid = logicalrelid";
    return schema.query(fmt::format(R"(
        WITH relations AS (SELECT * FROM pg_class WHERE relnamespace = '{0}'::regnamespace), objects (line) AS (
            SELECT concat_ws(' ', relname, relkind, relpersistence, reloptions, obj_description(oid, 'pg_class'),
                             pg_get_indexdef(oid), pg_get_viewdef(oid))
            FROM relations
            UNION ALL
            SELECT concat_ws(' ', relname, attnum, attname, format_type(atttypid, atttypmod), attnotnull, attstorage,
                             attidentity, pg_get_expr(adbin, adrelid), col_description(attrelid, attnum))
            FROM relations r JOIN pg_attribute ON attrelid = r.oid AND attnum > 0
            LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
            UNION ALL
            SELECT concat_ws(' ', conname, pg_get_constraintdef(c.oid))
            FROM pg_constraint c JOIN relations r ON r.oid = conrelid WHERE contype <> 'n'
            UNION ALL
            SELECT pg_get_triggerdef(t.oid) FROM pg_trigger t JOIN relations r ON r.oid = tgrelid WHERE NOT tgisinternal
            UNION ALL
            SELECT concat_ws(' ', pg_get_functiondef(oid), has_function_privilege('public', oid, 'EXECUTE'))
            FROM pg_proc WHERE pronamespace = '{0}'::regnamespace
            UNION ALL
            SELECT concat_ws(' ', typname, enumsortorder, enumlabel)
            FROM pg_enum JOIN pg_type t ON t.oid = enumtypid WHERE typnamespace = '{0}'::regnamespace
            {1})
        SELECT string_agg(replace(line, '{0}', ''), E'\n' ORDER BY replace(line, '{0}', '')) FROM objects
    )",
                                    schema.name(), store_is_distributed() ? distribution : ""));
}

TEST_CASE("an upgraded schema equals a new one") {
    const OldDatabase old(GENERATE(1, 4, 5));
    old.upgrade();
    const TemporarySchema fresh;
    REQUIRE(error_message(fresh.open()->migrate()) == "");
    const auto expected = describe(fresh);
    REQUIRE(expected.find("records_by_expiry") != std::string::npos);
    CHECK(describe(old.schema) == expected);
}

TEST_CASE("an upgrade is refused while an instance of the previous version renews the maintenance lease") {
    const OldDatabase old(5);
    const std::string renew = "UPDATE keeper SET until = clock_timestamp() + interval '10 seconds'";
    old.schema.query(renew);
    auto migration = std::async(std::launch::async, [&] { return error_message(old.database->migrate()); });
    while (migration.wait_for(std::chrono::milliseconds(100)) != std::future_status::ready) old.schema.query(renew);
    CHECK(migration.get().find("stop all of them") != std::string::npos);
    old.upgrade();  // The lease is still valid, but no instance renews it.
}

TEST_CASE("a failed upgrade leaves the old schema unchanged") {
    const OldDatabase old(5);
    old.schema.query("CREATE VIEW report AS SELECT count(*) FROM records_1");  // prevents dropping the old table
    const auto before = describe(old.schema);
    CHECK_FALSE(old.database->migrate().has_value());
    CHECK(describe(old.schema) == before);
    old.schema.query("DROP VIEW report");
    old.upgrade();
    CHECK(old.schema.query("SELECT count(*) FROM records") == std::to_string(std::size(old_records)));
}

}  // namespace
}  // namespace oncegate::test::postgres_upgrade_pgtest
