// Changes that meet something else on their way: whatever comes in between, no answer that arrived is lost, and no key
// is freed or blocked that should not be.

#include <boost/json/value_to.hpp>

#include "admin/fixture.hpp"
#include "support/catch.hpp"

namespace records_update_test {

using namespace oncegate;
using namespace std::chrono_literals;
using test::Desk;
using test::id_of;

namespace {

constexpr const char* release = R"({"reason":"r"})";
constexpr const char* resolve = R"({"reason":"r","status":200,"body_text":"stated"})";

std::string state_of(Desk& desk) {
    const auto answer = desk.ask("GET", "/v1/records/" + id_of(1));
    if (answer.status == 404) return "none";
    return boost::json::value_to<std::string>(boost::json::parse(answer.body).at("state"));
}

}  // namespace

TEST_CASE("an answer that arrives while an operator releases or resolves its record stands", "[R67][R68]") {
    const auto [what, body] = GENERATE(table<const char*, const char*>({{"/release", release}, {"/resolve", resolve}}));
    Desk desk;
    const auto token = desk.proxy.claim(1);
    desk.proxy.lose(token);
    const auto answer =
        desk.ask_while("/v1/records/" + id_of(1) + what, body, [&] { desk.proxy.complete(token, "late"); });
    CHECK(answer.status == 409);
    CHECK(desk.get("/v1/records/" + id_of(1)).at("body") == "bGF0ZQ==");
}

TEST_CASE("a retry that takes the record over meanwhile keeps it", "[R67]") {
    const auto [what, body] = GENERATE(table<const char*, const char*>({{"/release", release}, {"/resolve", resolve}}));
    Desk desk;
    desk.proxy.lose(desk.proxy.claim(1));
    const auto answer = desk.ask_while("/v1/records/" + id_of(1) + what, body, [&] { desk.proxy.claim(1); });
    CHECK(answer.status == 409);
    CHECK(state_of(desk) == "in_flight");
}

TEST_CASE("an attempt that an operator has taken the record from has no say any more", "[R67][R68]") {
    Desk desk;
    const auto token = desk.proxy.claim(1);
    desk.proxy.lose(token);
    REQUIRE(desk.ask("POST", "/v1/records/" + id_of(1) + "/resolve", resolve).status == 200);
    desk.proxy.complete(token, "late");
    const auto record = desk.get("/v1/records/" + id_of(1));
    CHECK(record.at("body") == "c3RhdGVk");
    CHECK(record.at("reason") == "resolved by an operator: r");
}

TEST_CASE("a record that goes while it is resolved leaves a free key", "[R67]") {
    Desk desk;
    const auto token = desk.proxy.claim(1);
    desk.proxy.lose(token);
    const auto answer = desk.ask_while("/v1/records/" + id_of(1) + "/resolve", resolve, [&] {
        test::run(desk.proxy.io, desk.proxy.store->release(store::Release{token}));
    });
    CHECK(answer.status == 404);
    CHECK(state_of(desk) == "none");
}

TEST_CASE("a store that fails in the middle leaves the outcome unknown, and the next try succeeds", "[R67]") {
    const auto [operation, when] = GENERATE(
        table<const char*, test::MemoryDatabase::When>({{"claim", test::MemoryDatabase::When::before_applying},
                                                        {"claim", test::MemoryDatabase::When::after_applying},
                                                        {"complete", test::MemoryDatabase::When::before_applying}}));
    Desk desk;
    desk.proxy.lose(desk.proxy.claim(1));
    desk.database.fail_next({store::StoreError::Kind::timeout, store::StoreError::Certainty::uncertain, "slow"}, when,
                            operation);
    CHECK(desk.ask("POST", "/v1/records/" + id_of(1) + "/resolve", resolve).status == 503);
    CHECK(state_of(desk) == "unknown");
    CHECK(desk.ask("POST", "/v1/records/" + id_of(1) + "/resolve", resolve).status == 200);
}

TEST_CASE("what was executed is released only by somebody who names its state", "[R67]") {
    const auto [state, name] = GENERATE(table<core::State, const char*>(
        {{core::State::completed, "completed"}, {core::State::not_replayable, "not_replayable"}}));
    Desk desk;
    const auto path = "/v1/records/" + id_of(1) + "/release";
    const auto token = desk.proxy.claim(1);
    if (state == core::State::completed) {
        desk.proxy.complete(token, "done");
    } else {
        test::run(desk.proxy.io, desk.proxy.store->complete(store::Complete{token, state, nullptr, "too large"}));
    }
    const auto named = std::string(R"("state":")") + name + "\"";
    const auto refused = desk.ask("POST", path, release);
    CHECK(refused.status == 409);
    CHECK(refused.body.find(std::string("name the state: \\\"") + name) != std::string::npos);
    CHECK(state_of(desk) == name);
    CHECK(desk.ask("POST", path, R"({"reason":"r",)" + named + "}").status == 200);
    CHECK(state_of(desk) == "none");
}

TEST_CASE("an answer that ends a request while an operator names it as running stands", "[R67]") {
    Desk desk;
    const auto token = desk.proxy.claim(1);
    const auto answer = desk.ask_while("/v1/records/" + id_of(1) + "/release", R"({"reason":"r","state":"in_flight"})",
                                       [&] { desk.proxy.complete(token, "done"); });
    CHECK(answer.status == 409);
    CHECK(state_of(desk) == "completed");
}

TEST_CASE("whatever is not running can be released, and only an unknown outcome resolved", "[R67]") {
    Desk desk;
    const auto path = "/v1/records/" + id_of(1);
    const auto token = desk.proxy.claim(1);
    CHECK(desk.ask("POST", path + "/release", release).status == 409);
    CHECK(desk.ask("POST", path + "/resolve", resolve).status == 409);
    desk.proxy.complete(token, "done");
    CHECK(desk.ask("POST", path + "/resolve", resolve).status == 409);
    CHECK(desk.ask("POST", path + "/release", R"({"reason":"r","state":"unknown"})").status == 409);
    CHECK(desk.ask("POST", path + "/release", R"({"reason":"r","state":"completed"})").status == 200);
    CHECK(desk.ask("POST", path + "/release", release).status == 404);
    desk.proxy.claim(1, 1s);
    desk.database.advance(2s);  // the lease has passed: nobody marked it
    CHECK(desk.ask("POST", path + "/release", R"({"reason":"r","state":"unknown"})").status == 200);
    CHECK(state_of(desk) == "none");
}

}  // namespace records_update_test
