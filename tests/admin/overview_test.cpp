// Tests the traffic history and the latency percentiles of GET /v1/overview.

#include <boost/json/parse.hpp>
#include <cmath>

#include "admin/fixture.hpp"
#include "support/catch.hpp"

namespace overview_test {

using namespace oncegate;
using namespace std::chrono_literals;
using test::AdminFixture;

void count_replays(AdminFixture& fixture, int count, std::chrono::milliseconds duration) {
    for (int i = 0; i < count; ++i)
        fixture.metrics.route("pay").requests[telemetry::Outcome::replayed].observe(duration);
}

TEST_CASE("each window of the overview has 60 intervals and omits older requests") {
    AdminFixture fixture;
    for (int sample = 0; sample < 1203; ++sample) {
        count_replays(fixture, 1, 1ms);
        fixture.history.add_sample();
    }
    count_replays(fixture, 1, 1ms);
    // The last interval is still open. In the hour's window, it contains three samples and the latest request.
    const auto [window, per_interval, in_last] =
        GENERATE(table<std::string, int, int>({{"5m", 1, 1}, {"15m", 3, 1}, {"60m", 12, 4}}));
    const auto overview = boost::json::parse(fixture.send("GET", "/v1/overview?window=" + window).body);
    REQUIRE(overview.at("history").as_array().size() == 60);
    CHECK(overview.at("step_seconds").as_int64() == 5 * per_interval);
    CHECK(overview.at_pointer("/history/0/outcomes/replayed").as_int64() == per_interval);
    CHECK(overview.at_pointer("/history/59/outcomes/replayed").as_int64() == in_last);
    CHECK(overview.at_pointer("/window/outcomes/replayed").as_int64() == 59 * per_interval + in_last);
    CHECK(overview.at_pointer("/routes/0/outcomes/replayed").as_int64() == 1204);
}

TEST_CASE("the overview interpolates percentiles within histogram buckets") {
    AdminFixture fixture;
    const auto latency = [&] {
        return boost::json::parse(fixture.send("GET", "/v1/overview").body).at_pointer("/window/latency_ms");
    };
    CHECK(latency().is_null());
    count_replays(fixture, 80, 7ms);   // from 5 to 10 ms
    count_replays(fixture, 18, 60ms);  // from 50 to 100 ms
    count_replays(fixture, 2, 1min);   // above the last bound of 30 s
    const auto microseconds = [&](const char* name) {
        return std::lround(latency().at(name).to_number<double>() * 1000);
    };
    CHECK(microseconds("p50") == 8'125);   // 5 + 5 * 50/80 ms
    CHECK(microseconds("p95") == 91'667);  // 50 + 50 * 15/18 ms
    CHECK(microseconds("p99") == 30'000'000);
}

}  // namespace overview_test
