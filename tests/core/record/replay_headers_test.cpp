#include "core/record/replay_headers.hpp"

#include "support/catch.hpp"

namespace record_replay_headers_test {

using namespace oncegate::core;
using namespace oncegate::http;

constexpr std::string_view now = "Mon, 30 Nov 2026 18:00:00 GMT";
constexpr std::string_view then = "Mon, 30 Nov 2026 12:00:00 GMT";

TEST_CASE("a replay is what was stored and the marker", "[R74][R79][R80][R81][R82]") {
    const Fields stored{{"Set-Cookie", "a=1"}, {"Date", then},  {"content-TYPE", "x"},
                        {"set-cookie", "b=2"}, {"Link", "<a>"}, {"link", "<b>"}};
    CHECK(for_replay(stored, ReplayRule{}, now) == Fields{{"Set-Cookie", "a=1"},
                                                          {"Date", then},
                                                          {"content-TYPE", "x"},
                                                          {"set-cookie", "b=2"},
                                                          {"Link", "<a>"},
                                                          {"link", "<b>"},
                                                          {"Idempotent-Replayed", "true"}});
}

TEST_CASE("a replay carries exactly one marker as the policy names it", "[R81]") {
    const Fields stored{{"idempotent-replayed", "false"}, {"A", "b"}, {"Idempotent-Replayed", "true"}};
    CHECK(for_replay(stored, ReplayRule{}, now) == Fields{{"A", "b"}, {"Idempotent-Replayed", "true"}});
    ReplayRule named;
    named.marker = "X-Replayed";
    CHECK(for_replay(Fields{{"A", "b"}}, named, now) == Fields{{"A", "b"}, {"X-Replayed", "true"}});
    ReplayRule without;
    without.marker.clear();
    CHECK(for_replay(Fields{{"A", "b"}}, without, now) == Fields{{"A", "b"}});
}

TEST_CASE("with a date of now a replay carries one Date where the first one stood", "[R80]") {
    ReplayRule rule;
    rule.date = ReplayRule::Date::now;
    rule.marker.clear();
    CHECK(for_replay(Fields{{"A", "b"}, {"date", then}, {"C", "d"}, {"Date", then}}, rule, now) ==
          Fields{{"A", "b"}, {"date", now}, {"C", "d"}});
    CHECK(for_replay(Fields{{"A", "b"}}, rule, now) == Fields{{"A", "b"}, {"Date", now}});
}

TEST_CASE("a replay leaves out what the policy excludes", "[R82]") {
    ReplayRule rule;
    rule.marker.clear();
    rule.exclude_headers = {"Set-Cookie", "x-trace"};
    CHECK(for_replay(Fields{{"set-COOKIE", "a"}, {"A", "b"}, {"X-Trace", "1"}, {"Set-Cookie", "c"}}, rule, now) ==
          Fields{{"A", "b"}});
}

TEST_CASE("a replay does not ask for a retry", "[R146]") {
    ReplayRule rule;
    rule.marker.clear();
    CHECK(for_replay(Fields{{"X-Should-Retry", "true"}, {"stripe-should-retry", "True"}}, rule, now) ==
          Fields{{"X-Should-Retry", "false"}, {"stripe-should-retry", "false"}});
    CHECK(for_replay(Fields{{"x-should-retry", "false"}, {"X-Other", "true"}}, rule, now) ==
          Fields{{"x-should-retry", "false"}, {"X-Other", "true"}});
}

}  // namespace record_replay_headers_test
