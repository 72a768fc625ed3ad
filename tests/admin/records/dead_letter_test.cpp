// Requests that are kept beside their records and were given up: a state of its own for operators, who find them, have
// them sent again, or take them away.

#include "admin/fixture.hpp"
#include "core/record/retry_schedule.hpp"
#include "support/catch.hpp"

namespace records_dead_letter_test {

using namespace oncegate;
using namespace std::chrono_literals;
using test::Desk;
using test::id_of;

namespace {

std::vector<std::string> listed(Desk& desk, const std::string& query) {
    std::vector<std::string> states;
    std::string cursor;
    do {
        const auto page = desk.get("/v1/records?" + query + "&cursor=" + cursor);
        for (const auto& record : page.at("records").as_array())
            states.emplace_back(record.at("state").as_string().c_str());
        cursor = page.at("next").is_null() ? "" : page.at("next").as_string().c_str();
    } while (!cursor.empty());
    return states;
}

void give_up(Desk& desk, const store::FencingToken& token, std::string reason = "refused five times",
             bool maybe_executed = false) {
    desk.proxy.lose(token);
    store::Reschedule end{token.id, token.created_ms, std::nullopt, std::move(reason),
                          store::Reschedule::RetryCount::keep};
    end.maybe_executed = maybe_executed;
    const auto ended = test::run(desk.proxy.io, desk.proxy.store->execute(std::move(end)));
    REQUIRE(*ended == store::WriteResult::applied);
}

std::size_t due(Desk& desk) { return test::run(desk.proxy.io, desk.proxy.store->execute(store::DequeueDue{}))->size(); }

}  // namespace

TEST_CASE("a request that was given up is listed as undelivered, and not as unknown", "[R67]") {
    Desk desk;
    for (std::uint8_t key = 1; key <= 5; ++key) give_up(desk, desk.proxy.claim_with_request(key));
    desk.proxy.lose(desk.proxy.claim_with_request(6));
    desk.proxy.claim(7);
    CHECK(listed(desk, "state=undelivered&limit=2") == std::vector<std::string>(5, "undelivered"));
    CHECK(listed(desk, "state=unknown&limit=2").empty());
    CHECK(listed(desk, "state=undelivered&route=other").empty());
    CHECK(listed(desk, "limit=3").size() == 7);
    const auto record = desk.get("/v1/records/" + id_of(1));
    CHECK(record.at("state") == "undelivered");
    CHECK(record.at("reason") == "refused five times");
    CHECK(record.at("delivery").at("next_attempt_at").is_null());
}

TEST_CASE("what the proxy will send again by itself is in flight, and nobody's unknown outcome", "[R67]") {
    Desk desk;
    desk.proxy.lose(desk.proxy.claim_with_request(1));
    desk.proxy.lose(desk.proxy.claim(2));
    desk.proxy.claim(3);
    CHECK(listed(desk, "state=in_flight&limit=1") == std::vector<std::string>(2, "in_flight"));
    CHECK(listed(desk, "state=unknown") == std::vector<std::string>{"unknown"});
    CHECK(desk.get("/v1/records/" + id_of(1)).at("delivery").at("next_attempt_at").is_string());

    // Released, it would be lost: only who says that it is not yet done means it.
    const auto release = "/v1/records/" + id_of(1) + "/release";
    CHECK(desk.ask("POST", release, R"({"reason":"r"})").status == 409);
    CHECK(desk.ask("POST", release, R"({"reason":"r","state":"unknown"})").status == 409);
    CHECK(desk.ask("POST", release, R"({"reason":"r","state":"in_flight"})").status == 200);
    CHECK(desk.ask("POST", "/v1/records/" + id_of(3) + "/release", R"({"reason":"r","state":"in_flight"})").status ==
          409);
}

TEST_CASE("a request that an operator has sent again is due at once", "[R67]") {
    Desk desk;
    give_up(desk, desk.proxy.claim_with_request(1));
    desk.proxy.lose(desk.proxy.claim(2));
    CHECK(due(desk) == 0);
    CHECK(desk.ask("POST", "/v1/records/" + id_of(1) + "/redeliver", R"({"reason":"r"})").status == 200);
    CHECK(due(desk) == 1);
    CHECK(desk.get("/v1/records/" + id_of(1)).at("state") == "in_flight");
    CHECK(desk.ask("POST", "/v1/records/" + id_of(2) + "/redeliver", R"({"reason":"r"})").status == 409);
    CHECK(desk.ask("POST", "/v1/records/" + id_of(3) + "/redeliver", R"({"reason":"r"})").status == 404);
}

TEST_CASE("what may have been executed is sent again where the policy repeats it, or where somebody insists",
          "[R62][R67]") {
    const auto rule = GENERATE(core::UnknownOutcome::hold, core::UnknownOutcome::retry);
    const bool is_repeated = rule == core::UnknownOutcome::retry;
    Desk desk;
    auto& route = desk.config.routes.emplace_back();
    route.name = "pay";
    route.policy.emplace().unknown_outcome = rule;
    give_up(desk, desk.proxy.claim_with_request(1), "it broke off", true);
    CHECK(desk.get("/v1/records/" + id_of(1)).at("delivery").at("maybe_executed").as_bool());
    const auto redeliver = "/v1/records/" + id_of(1) + "/redeliver";
    CHECK(desk.ask("POST", redeliver, R"({"reason":"r"})").status == (is_repeated ? 200 : 409));
    CHECK(due(desk) == (is_repeated ? 1 : 0));
    CHECK(desk.ask("POST", redeliver, R"({"reason":"r","maybe_executed":true})").status == 200);
    CHECK(due(desk) == 1);
}

TEST_CASE("a kept request goes with its record, whoever settles that", "[R67]") {
    const auto [what, body] = GENERATE(table<const char*, const char*>(
        {{"/release", R"({"reason":"r"})"}, {"/resolve", R"({"reason":"r","status":204})"}}));
    Desk desk;
    give_up(desk, desk.proxy.claim_with_request(1));
    REQUIRE(desk.ask("POST", "/v1/records/" + id_of(1) + what, body).status == 200);
    core::RecordId id{};
    id.fill(1);
    CHECK_FALSE(*test::run(desk.proxy.io, desk.proxy.store->execute(store::FindRequest{id})));
    CHECK(listed(desk, "state=undelivered").empty());
}

}  // namespace records_dead_letter_test
