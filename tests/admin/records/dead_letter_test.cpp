// Tests listing, redelivering and deleting dead letters through the admin API.

#include "admin/fixture.hpp"
#include "core/delivery/retry_schedule.hpp"
#include "support/catch.hpp"

namespace records_dead_letter_test {

using namespace oncegate;
using namespace std::chrono_literals;
using test::AdminFixture;
using test::hex_id;

namespace {

std::vector<std::string> list_states(AdminFixture& fixture, const std::string& query) {
    std::vector<std::string> states;
    std::string cursor;
    do {
        const auto page = fixture.get("/v1/records?" + query + "&cursor=" + cursor);
        for (const auto& record : page.at("records").as_array())
            states.emplace_back(record.at("state").as_string().c_str());
        cursor = page.at("next").is_null() ? "" : page.at("next").as_string().c_str();
    } while (!cursor.empty());
    return states;
}

void make_dead_letter(AdminFixture& fixture, const store::FencingToken& token,
                      core::Cause cause = {core::Cause::Kind::status, 400}, bool maybe_executed = false) {
    fixture.proxy.mark_unknown(token);
    store::Reschedule command{token.id, {}, {std::nullopt, std::move(cause)}};
    command.schedule.maybe_executed = maybe_executed;
    const auto result = test::run(fixture.proxy.io, fixture.proxy.store->execute(std::move(command)));
    REQUIRE(*result == store::WriteResult::applied);
}

std::size_t dequeue_due(AdminFixture& fixture) {
    return test::run(fixture.proxy.io, fixture.proxy.store->execute(store::DequeueDue{}))->size();
}

}  // namespace

TEST_CASE("a dead letter is listed as undelivered instead of unknown") {
    AdminFixture fixture;
    for (std::uint8_t key = 1; key <= 5; ++key) make_dead_letter(fixture, fixture.proxy.claim_with_request(key));
    fixture.proxy.mark_unknown(fixture.proxy.claim_with_request(6));
    fixture.proxy.claim(7);
    CHECK(list_states(fixture, "state=undelivered&limit=2") == std::vector<std::string>(5, "undelivered"));
    CHECK(list_states(fixture, "state=unknown&limit=2").empty());
    CHECK(list_states(fixture, "state=undelivered&route=other").empty());
    CHECK(list_states(fixture, "limit=3").size() == 7);
    const auto record = fixture.get("/v1/records/" + hex_id(1));
    CHECK(record.at("state") == "undelivered");
    CHECK(record.at("reason") == "the upstream returned status 400");
    CHECK(record.at("cause") == "status");
    CHECK(record.at("delivery").at("next_attempt_at").is_null());
}

TEST_CASE("a record reports the effects of its release") {
    AdminFixture fixture;
    fixture.proxy.mark_unknown(fixture.proxy.claim(1));
    fixture.proxy.complete(fixture.proxy.claim(2), "paid");
    make_dead_letter(fixture, fixture.proxy.claim_with_request(3));
    fixture.proxy.mark_unknown(fixture.proxy.claim_with_request(4));
    const auto effects = [&](std::uint8_t key) {
        return fixture.get("/v1/records/" + hex_id(key)).at("release_effects");
    };
    CHECK(effects(1) == boost::json::array{"may_have_executed"});
    CHECK(effects(2) == boost::json::array{"has_executed"});
    CHECK(effects(3) == boost::json::parse(R"(["may_have_executed", "discards_request"])"));
    CHECK(effects(4) == effects(3));
}

TEST_CASE("a request with a scheduled retry is listed as in_flight instead of unknown") {
    AdminFixture fixture;
    fixture.proxy.mark_unknown(fixture.proxy.claim_with_request(1));
    fixture.proxy.mark_unknown(fixture.proxy.claim(2));
    fixture.proxy.claim(3);
    CHECK(list_states(fixture, "state=in_flight&limit=1") == std::vector<std::string>(2, "in_flight"));
    CHECK(list_states(fixture, "state=unknown") == std::vector<std::string>{"unknown"});
    CHECK(fixture.get("/v1/records/" + hex_id(1)).at("delivery").at("next_attempt_at").is_string());

    // Releasing this record discards a request that still awaits delivery. The API therefore returns 409 unless the
    // operator confirms by sending "state":"in_flight".
    const auto release = "/v1/records/" + hex_id(1) + "/release";
    CHECK(fixture.send("POST", release, R"({"reason":"r"})").status == 409);
    CHECK(fixture.send("POST", release, R"({"reason":"r","state":"unknown"})").status == 409);
    CHECK(fixture.send("POST", release, R"({"reason":"r","state":"in_flight"})").status == 200);
    CHECK(
        fixture.send("POST", "/v1/records/" + hex_id(3) + "/release", R"({"reason":"r","state":"in_flight"})").status ==
        409);
}

TEST_CASE("redelivering a dead letter schedules it for immediate delivery") {
    AdminFixture fixture;
    make_dead_letter(fixture, fixture.proxy.claim_with_request(1));
    fixture.proxy.mark_unknown(fixture.proxy.claim(2));
    auto& route = fixture.config.routes.emplace_back();
    route.name = "pay";
    route.policy.emplace();
    CHECK(fixture.send("POST", "/v1/records/" + hex_id(1) + "/redeliver", R"({"reason":"r"})").status == 409);
    CHECK(dequeue_due(fixture) == 0);
    route.policy->completer.emplace();
    CHECK(fixture.send("POST", "/v1/records/" + hex_id(1) + "/redeliver", R"({"reason":"r"})").status == 200);
    CHECK(dequeue_due(fixture) == 1);
    CHECK(fixture.get("/v1/records/" + hex_id(1)).at("state") == "in_flight");
    CHECK(fixture.send("POST", "/v1/records/" + hex_id(2) + "/redeliver", R"({"reason":"r"})").status == 409);
    CHECK(fixture.send("POST", "/v1/records/" + hex_id(3) + "/redeliver", R"({"reason":"r"})").status == 404);
}

TEST_CASE("releasing a dead letter does not discard a concurrently requested redelivery") {
    AdminFixture fixture;
    const auto token = fixture.proxy.claim_with_request(1);
    make_dead_letter(fixture, token);
    const auto redeliver = [&] {
        const store::Reschedule command{token.id, {}, {0ms, {core::Cause::Kind::redelivered}}};
        test::run(fixture.proxy.io, fixture.proxy.store->execute(command));
    };
    const auto path = "/v1/records/" + hex_id(1);
    // The endpoint has read the record and its delivery status after two operations.
    CHECK(fixture.post_interleaved(path + "/release", R"({"reason":"r"})", redeliver, 2).status == 409);
    CHECK(fixture.get(path).at("attempt") == 1);
    CHECK(dequeue_due(fixture) == 1);
}

TEST_CASE("redelivering a possibly executed request requires a retry policy or confirmation") {
    const auto rule = GENERATE(core::UnknownOutcomeRule::hold, core::UnknownOutcomeRule::retry);
    const bool allows_duplicates = rule == core::UnknownOutcomeRule::retry;
    AdminFixture fixture;
    auto& route = fixture.config.routes.emplace_back();
    route.name = "pay";
    route.policy.emplace().unknown_outcome = rule;
    route.policy->completer.emplace();
    make_dead_letter(fixture, fixture.proxy.claim_with_request(1), {core::Cause::Kind::broken}, true);
    CHECK(fixture.get("/v1/records/" + hex_id(1)).at("delivery").at("maybe_executed").as_bool());
    const auto redeliver = "/v1/records/" + hex_id(1) + "/redeliver";
    CHECK(fixture.send("POST", redeliver, R"({"reason":"r"})").status == (allows_duplicates ? 200 : 409));
    CHECK(dequeue_due(fixture) == (allows_duplicates ? 1 : 0));
    CHECK(fixture.send("POST", redeliver, R"({"reason":"r","maybe_executed":true})").status == 200);
    CHECK(dequeue_due(fixture) == 1);
}

TEST_CASE("releasing or resolving a record deletes its stored request") {
    const auto [action, body] = GENERATE(table<const char*, const char*>(
        {{"/release", R"({"reason":"r"})"}, {"/resolve", R"({"reason":"r","status":204})"}}));
    AdminFixture fixture;
    make_dead_letter(fixture, fixture.proxy.claim_with_request(1));
    REQUIRE(fixture.send("POST", "/v1/records/" + hex_id(1) + action, body).status == 200);
    core::RecordId id{};
    id.fill(1);
    CHECK_FALSE(*test::run(fixture.proxy.io, fixture.proxy.store->execute(store::FindRequest{id})));
    CHECK(list_states(fixture, "state=undelivered").empty());
}

}  // namespace records_dead_letter_test
