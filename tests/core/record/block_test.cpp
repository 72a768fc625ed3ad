// Tests when a refused retry restarts the TTL of its records.
#include "core/record/block.hpp"

#include "support/catch.hpp"

namespace oncegate::core::block_test {
namespace {

constexpr std::string_view uuid = "8e03978e-40d5-43e8-bc93-6894a57f9324";

/// Returns a record with a TTL of 1,000 ms, of which `age_ms` have passed.
Record aged(State state, std::int64_t age_ms) {
    Record record;
    record.state = state;
    record.ttl_ms = 1000;
    record.now_ms = 5000;
    record.expires_ms = record.now_ms + record.ttl_ms - age_ms;
    return record;
}

bool extends(std::string_view key, const std::vector<Record>& records, std::int64_t max_age_ms = 0) {
    return extends_block(key, records, milliseconds(max_age_ms));
}

TEST_CASE("an unknown outcome is extended after a tenth of its TTL, for any key") {
    const std::string_view key = GENERATE(std::string_view("daily-report"), uuid);
    CHECK_FALSE(extends(key, {aged(State::unknown, 99)}));
    CHECK(extends(key, {aged(State::unknown, 100)}));
    CHECK_FALSE(extends(key, {aged(State::in_flight, 900)}));
    CHECK_FALSE(extends(key, {aged(State::tombstone, 1100)}));
    CHECK_FALSE(extends(key, {}));
    auto queued = aged(State::unknown, 900);
    queued.awaits_delivery = true;
    CHECK_FALSE(extends(key, {queued}));
}

TEST_CASE("a finished record is extended only for a random key") {
    const auto state = GENERATE(State::completed, State::not_replayable);
    CHECK(extends(uuid, {aged(state, 100)}));
    CHECK_FALSE(extends("daily-report", {aged(state, 900)}));
}

TEST_CASE("a failure that stands for an unknown outcome is extended for any key") {
    auto failure = aged(State::completed, 100);
    auto response = std::make_shared<StoredResponse>();
    response->status = GENERATE(502, 504);
    failure.response = response;
    CHECK(extends("daily-report", {failure}));
}

TEST_CASE("a replay counts as a refusal only for an error that clients retry, and with a random key") {
    const auto counts = [](std::string_view key, int status, http::Fields trailers = {}) {
        auto record = aged(State::completed, 0);
        auto response = std::make_shared<StoredResponse>();
        response->status = status;
        response->trailers = std::move(trailers);
        record.response = response;
        return replay_extends_block(key, record);
    };
    for (const int status : {408, 429, 500, 502, 599}) {
        CHECK(counts(uuid, status));
        CHECK_FALSE(counts("daily-report", status));
    }
    for (const int status : {200, 308, 402, 499}) CHECK_FALSE(counts(uuid, status));
    CHECK(counts(uuid, 200, {{"grpc-status", "13"}}));
    CHECK_FALSE(counts(uuid, 200, {{"grpc-status", "0"}}));
}

TEST_CASE("a record that may be out of date counts as older") {
    CHECK(extends(uuid, {aged(State::completed, 10)}, 90));
    CHECK_FALSE(extends(uuid, {aged(State::completed, 10)}, 89));
}

TEST_CASE("the last record decides whether its redirects are extended, and the oldest one when") {
    CHECK(extends("order-17", {aged(State::completed, 900), aged(State::unknown, 0)}));
    CHECK(extends("order-17", {aged(State::completed, 900), aged(State::in_flight, 0)}));
    CHECK_FALSE(extends("order-17", {aged(State::completed, 50), aged(State::unknown, 0)}));
    CHECK_FALSE(extends("order-17", {aged(State::completed, 900), aged(State::completed, 900)}));
}

}  // namespace
}  // namespace oncegate::core::block_test
