// Tests the Prometheus text output.

#include "telemetry/metrics.hpp"

#include "support/catch.hpp"

namespace metrics_test {

using namespace oncegate;
using namespace std::chrono_literals;

TEST_CASE("durations are exported in seconds with cumulative, inclusive buckets") {
    telemetry::Metrics metrics("1");
    for (const auto duration : {500ms, 750ms, 40'000ms}) metrics.upstream("u").duration.observe(duration);
    const auto text = metrics.text();
    for (const auto* sample : {R"(bucket{upstream="u",le="0.0005"} 0)", R"(bucket{upstream="u",le="0.5"} 1)",
                               R"(bucket{upstream="u",le="30"} 2)", R"(bucket{upstream="u",le="+Inf"} 3)",
                               R"(count{upstream="u"} 3)", R"(sum{upstream="u"} 41.25)"}) {
        CAPTURE(sample);
        CHECK(text.find(std::string("oncegate_upstream_duration_seconds_") + sample + "\n") != std::string::npos);
    }
}

}  // namespace metrics_test
