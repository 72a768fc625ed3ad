// What the operator's page tells of a record's past.

#include "telemetry/recent_requests.hpp"

#include "support/catch.hpp"

namespace recent_requests_test {

using namespace oncegate::telemetry;

namespace {

RequestInfo report_of(std::string key_hash, Outcome outcome, std::uint32_t attempt = 0) {
    RequestInfo report;
    report.key_hash = std::move(key_hash);
    report.outcome = outcome;
    report.attempt = attempt;
    return report;
}

}  // namespace

TEST_CASE("the last requests of one key are told apart from others, the oldest first") {
    RecentRequests recent;
    recent.add(report_of("a", Outcome::forwarded, 1));
    recent.add(report_of("b", Outcome::in_flight));
    recent.add(report_of("", Outcome::passthrough));
    recent.add(report_of("a", Outcome::replayed, 1));
    const auto told = recent.find("a");
    REQUIRE(told.size() == 2);
    CHECK(told[0].outcome == Outcome::forwarded);
    CHECK(told[1].outcome == Outcome::replayed);
    CHECK(recent.find("").empty());
    CHECK(recent.find("c").empty());
}

TEST_CASE("however many requests come, only the last are remembered") {
    RecentRequests recent;
    recent.add(report_of("first", Outcome::forwarded));
    for (int i = 0; i < 5000; ++i) recent.add(report_of("first", i == 4999 ? Outcome::replayed : Outcome::in_flight));
    const auto told = recent.find("first");
    CHECK(told.size() == 1024);
    CHECK(told.front().outcome == Outcome::in_flight);
    CHECK(told.back().outcome == Outcome::replayed);
}

}  // namespace recent_requests_test
