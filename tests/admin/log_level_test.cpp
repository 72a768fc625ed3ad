// What `/v1/log` shows and changes, without sockets.

#include "admin/fixture.hpp"

#include <boost/json/parse.hpp>

#include "support/catch.hpp"

namespace log_level_test {

using namespace oncegate;
namespace json = boost::json;

namespace {

struct Log : test::Desk {
    Log() {
        config.log.level = config::Log::Level::warning;
        config.routes.emplace_back().name = "pay";
    }
    admin::Response put(std::string_view text) { return ask("PUT", "/v1/log", std::string(text)); }
    json::value shown() { return get("/v1/log"); }
};

}  // namespace

TEST_CASE("level and route are asked for together and hold for a while") {
    Log log;
    CHECK(log.shown() == json::parse(R"({"level":"warning","route":null,"duration":null})"));
    const auto answer = log.put(R"({"level":"error","route":"pay","duration":"2h"})");
    CHECK(answer.status == 200);
    CHECK(json::parse(answer.body) == json::parse(R"({"level":"error","route":"pay","duration":"7200s"})"));
    CHECK(log.log.watches("pay"));
    CHECK_FALSE(log.log.watches("rest"));
    CHECK_FALSE(log.log.watches(""));
}

TEST_CASE("what is not asked for again is over") {
    Log log;
    log.put(R"({"level":"error","route":"pay"})");
    CHECK(log.shown().at("duration") == "600s");
    log.put(R"({"level":"info"})");
    CHECK_FALSE(log.log.watches("pay"));
    CHECK(log.shown().at("level") == "info");
    log.put("{}");
    CHECK(log.shown() == json::parse(R"({"level":"warning","route":null,"duration":null})"));
}

TEST_CASE("attention ends by itself") {
    Log log;
    log.log.set_override({config::Log::Level::error, "pay", std::chrono::steady_clock::now()});
    CHECK_FALSE(log.log.watches("pay"));
    CHECK(log.shown().at("level") == "warning");
}

TEST_CASE("a mistake changes nothing and is named") {
    Log log;
    log.put(R"({"route":"pay"})");
    const std::initializer_list<std::pair<std::string_view, std::string_view>> mistakes{
        {R"({"level":"loud"})", "debug, info, warning and error"},
        {R"({"route":"nobody"})", "no route of that name"},
        {R"({"duration":"5"})", "no unit"},
        {R"({"duration":"25h"})", "24h"},
        {R"({"level":3})", "level is a text"},
        {R"({"levels":"info"})", "'levels' is not known"},
        {R"(["pay"])", "JSON object"}};
    for (const auto& [text, said] : mistakes) {
        CAPTURE(text);
        const auto answer = log.put(text);
        CHECK(answer.status == 400);
        CHECK(answer.body.find(said) != std::string::npos);
    }
    CHECK(log.log.watches("pay"));
}

}  // namespace log_level_test
