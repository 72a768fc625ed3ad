// Tests the `/v1/log` endpoint.

#include "admin/fixture.hpp"

#include <boost/json/parse.hpp>

#include "support/catch.hpp"

namespace log_level_test {

using namespace oncegate;
namespace json = boost::json;

namespace {

struct LogFixture : test::AdminFixture {
    LogFixture() {
        config.log.level = config::Log::Level::warning;
        config.routes.emplace_back().name = "pay";
    }
    admin::Response put(std::string_view text) { return send("PUT", "/v1/log", std::string(text)); }
    json::value settings() { return get("/v1/log"); }
};

}  // namespace

TEST_CASE("PUT /v1/log sets the level, route and duration") {
    LogFixture fixture;
    CHECK(fixture.settings() == json::parse(R"({"level":"warning","route":null,"duration":null})"));
    const auto response = fixture.put(R"({"level":"error","route":"pay","duration":"2h"})");
    CHECK(response.status == 200);
    CHECK(json::parse(response.body) == json::parse(R"({"level":"error","route":"pay","duration":"7200s"})"));
    CHECK(fixture.log.watches("pay"));
    CHECK_FALSE(fixture.log.watches("rest"));
    CHECK_FALSE(fixture.log.watches(""));
}

TEST_CASE("PUT /v1/log resets omitted settings") {
    LogFixture fixture;
    fixture.put(R"({"level":"error","route":"pay"})");
    CHECK(fixture.settings().at("duration") == "600s");
    fixture.put(R"({"level":"info"})");
    CHECK_FALSE(fixture.log.watches("pay"));
    CHECK(fixture.settings().at("level") == "info");
    fixture.put("{}");
    CHECK(fixture.settings() == json::parse(R"({"level":"warning","route":null,"duration":null})"));
}

TEST_CASE("a temporary log level override expires") {
    LogFixture fixture;
    fixture.log.set_override({config::Log::Level::error, "pay", std::chrono::steady_clock::now()});
    CHECK_FALSE(fixture.log.watches("pay"));
    CHECK(fixture.settings().at("level") == "warning");
}

TEST_CASE("an invalid log override is rejected and changes nothing") {
    LogFixture fixture;
    fixture.put(R"({"route":"pay"})");
    const std::initializer_list<std::pair<std::string_view, std::string_view>> cases{
        {R"({"level":"loud"})", "debug, info, warning or error"},
        {R"({"route":"missing"})", "must be the name of a configured route"},
        {R"({"duration":"5"})", "no unit"},
        {R"({"duration":"25h"})", "24h"},
        {R"({"level":3})", R"(\"level\" must be a string)"},
        {R"({"levels":"info"})", R"(unknown member \"levels\")"},
        {R"(["pay"])", "JSON object"}};
    for (const auto& [text, expected] : cases) {
        CAPTURE(text);
        const auto response = fixture.put(text);
        CHECK(response.status == 400);
        CHECK(response.body.find(expected) != std::string::npos);
    }
    CHECK(fixture.log.watches("pay"));
}

}  // namespace log_level_test
