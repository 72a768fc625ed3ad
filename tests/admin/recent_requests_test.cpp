// Tests the request history that the console shows for a record.

#include "telemetry/recent_requests.hpp"

#include "support/catch.hpp"

namespace recent_requests_test {

using namespace oncegate::telemetry;

namespace {

std::string hash(char digit) { return std::string(32, digit); }

RequestInfo make_info(std::string key_hash, Outcome outcome, std::uint32_t attempt = 0) {
    RequestInfo info;
    info.key_hash = std::move(key_hash);
    info.outcome = outcome;
    info.attempt = attempt;
    return info;
}

}  // namespace

TEST_CASE("recent requests are filtered by key hash and returned oldest first") {
    RecentRequests recent;
    recent.add(make_info(hash('a'), Outcome::forwarded, 1));
    recent.add(make_info(hash('b'), Outcome::in_flight));
    recent.add(make_info("", Outcome::passthrough));
    recent.add(make_info(hash('a'), Outcome::replayed, 1));
    const auto events = recent.find(hash('a'));
    REQUIRE(events.size() == 2);
    CHECK(events[0].outcome == Outcome::forwarded);
    CHECK(events[1].outcome == Outcome::replayed);
    CHECK(recent.find("").empty());
    CHECK(recent.find(hash('c')).empty());
}

TEST_CASE("the request history retains the latest 1024 entries") {
    RecentRequests recent;
    recent.add(make_info(hash('f'), Outcome::forwarded));
    for (int i = 0; i < 5000; ++i) recent.add(make_info(hash('f'), i == 4999 ? Outcome::replayed : Outcome::in_flight));
    const auto events = recent.find(hash('f'));
    CHECK(events.size() == 1024);
    CHECK(events.front().outcome == Outcome::in_flight);
    CHECK(events.back().outcome == Outcome::replayed);
}

TEST_CASE("the latest requests of all records are returned newest first") {
    RecentRequests recent;
    CHECK(recent.latest(3).empty());
    RequestInfo info;
    for (info.status = 200; info.status < 300; ++info.status) {
        info.key_hash = hash("0123456789"[info.status % 10]);
        recent.add(info);
    }
    CHECK(recent.latest(1000).size() == 100);
    std::vector<int> statuses;
    for (const auto& request : recent.latest(3)) statuses.push_back(request.status);
    CHECK(statuses == std::vector{299, 298, 297});
}

}  // namespace recent_requests_test
