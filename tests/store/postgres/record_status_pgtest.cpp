// Checks that the SQL schema and store/transitions, which state the expiry rules separately, agree.
#include <fmt/format.h>

#include <sstream>

#include "store/rows.hpp"
#include "support/catch.hpp"
#include "support/store/postgres_store.hpp"

namespace oncegate::test::postgres_record_status_pgtest {
namespace {

using core::State;

constexpr std::int64_t now_ms = 10'000;
constexpr std::int64_t ttl_ms = 100;

/// The history of a record. Times are relative to its creation.
struct History {
    State state;
    std::int64_t lease_until_ms;
    std::optional<std::int64_t> completed_ms;
};

const History histories[] = {
    {State::in_flight, 10, {}},   {State::in_flight, 150, {}},     {State::unknown, 10, {}},
    {State::unknown, 150, {}},    {State::completed, 60, 49},      {State::completed, 60, 50},
    {State::completed, 150, 120}, {State::not_replayable, 60, 10}, {State::not_replayable, 60, 70},
    {State::tombstone, 10, {}},
};

bool is_open(State state) { return state == State::in_flight || state == State::unknown; }

/// Returns each history at each age at which the state can change, and one millisecond earlier.
std::vector<store::StoredRecord> make_records(std::int64_t tombstone_ms, bool awaits_delivery) {
    std::vector<store::StoredRecord> records;
    for (const auto& history : histories) {
        for (std::int64_t age = 9; age <= 300; age += age % 10 == 0 ? 9 : 1) {
            if (history.state == State::tombstone && age < ttl_ms) continue;
            auto& record = records.emplace_back();
            record.state = history.state;
            record.created_ms = now_ms - age;
            record.lease_until_ms = record.created_ms + history.lease_until_ms;
            record.ttl_ms = ttl_ms;
            record.tombstone_ms = tombstone_ms;
            if (history.completed_ms) record.completed_ms = record.created_ms + *history.completed_ms;
            record.expires_ms =
                history.state == State::tombstone ? record.created_ms + ttl_ms + tombstone_ms : store::expiry(record);
            record.awaits_delivery = awaits_delivery && is_open(history.state);
        }
    }
    return records;
}

/// Returns the expression with which the store's statements set the column expires_ms.
std::string expiry_sql(const store::StoredRecord& record) {
    if (is_open(record.state)) return fmt::format("expiry_while_open({}, {})", record.lease_until_ms, ttl_ms);
    if (record.state == State::tombstone) return std::to_string(record.expires_ms);
    return fmt::format("expiry_when_finished({}, {}, {})", record.created_ms, *record.completed_ms, ttl_ms);
}

std::string insert_sql(const std::vector<store::StoredRecord>& records) {
    std::vector<std::string> rows;
    for (const auto& record : records) {
        rows.push_back(fmt::format("(int4send({}), '{}', {}, {}, {}, {}, {}, '', '', '', '')", rows.size(),
                                   base::name_of(record.state), record.created_ms, record.lease_until_ms,
                                   expiry_sql(record), ttl_ms, record.tombstone_ms));
    }
    return fmt::format(
        "INSERT INTO records (id, state, created_ms, lease_until_ms, expires_ms, ttl_ms, tombstone_ms, owner,"
        " fingerprint, route, full_id) VALUES {}",
        fmt::join(rows, ", "));
}

TEST_CASE("the view record_status computes the same effective state as store/transitions") {
    const TemporarySchema schema;
    REQUIRE(error_message(schema.open()->migrate()) == "");
    schema.query(fmt::format("CREATE OR REPLACE FUNCTION {}.now_ms() RETURNS bigint LANGUAGE sql STABLE RETURN {}",
                             schema.name(), now_ms));
    const std::string request = GENERATE("none", "unacknowledged", "acknowledged", "dead letter");
    const auto records = make_records(GENERATE(0, 30), request == "acknowledged");
    schema.query(insert_sql(records));
    if (request != "none") {
        schema.query(fmt::format(
            "INSERT INTO requests (id, created_ms, due_ms, acknowledged, dead_letter, entity, sequence, head, body)"
            " SELECT id, created_ms, 0, {}, {}, '', '', '', '' FROM records",
            request != "unacknowledged", request == "dead letter"));
    }

    std::istringstream states(schema.query(
        "SELECT string_agg(coalesce(effective_state::text, 'absent'), ' ' ORDER BY id) FROM record_status"));
    for (const auto& record : records) {
        std::string actual;
        states >> actual;
        const auto expected = store::effective_state(record, now_ms);
        CAPTURE(request, base::name_of(record.state), record.created_ms, expiry_sql(record));
        REQUIRE(actual == (expected ? std::string(base::name_of(*expected)) : "absent"));
    }
}

}  // namespace
}  // namespace oncegate::test::postgres_record_status_pgtest
