#include "config/units.hpp"
#include "support/catch.hpp"

namespace units_test {

using namespace oncegate::config;
using namespace std::chrono_literals;

namespace {

template <class Parse>
std::string parse_error(Parse parse, const char* text) {
    const auto result = parse(text);
    return result ? "accepted" : result.error().message;
}

}  // namespace

TEST_CASE("a duration requires an integer and a unit") {
    CHECK(parse_duration("200ms").value() == 200ms);
    CHECK(parse_duration("30s").value() == 30s);
    CHECK(parse_duration("5m").value() == 5min);
    CHECK(parse_duration("24h").value() == 24h);
    CHECK(parse_duration("15d").value() == 15 * 24h);
    CHECK(parse_duration("0s").value() == 0s);
    CHECK(parse_duration("36500d").value() == 36'500 * 24h);
    for (const auto* text :
         {"", "s", "1.5s", "-1s", "+1s", "1 s", "1S", "1w", "1h30m", "36501d", "18446744073709551616ms", "0x10s"}) {
        CAPTURE(text);
        CHECK_FALSE(parse_duration(text).has_value());
    }
    CHECK(parse_error(parse_duration, "60") == "60 has no unit; use 60s for seconds (units: ms, s, m, h, d)");
    CHECK(parse_error(parse_duration, "0") != "accepted");
}

TEST_CASE("durations are formatted with conventional units and round-trip") {
    CHECK(duration_text(0ms) == "0s");
    CHECK(duration_text(200ms) == "200ms");
    CHECK(duration_text(1s) == "1s");
    CHECK(duration_text(60s) == "60s");
    CHECK(duration_text(5min) == "5m");
    CHECK(duration_text(1h) == "1h");
    CHECK(duration_text(24h) == "24h");
    CHECK(duration_text(72h) == "72h");
    CHECK(duration_text(15 * 24h) == "15d");
    for (const auto duration :
         {milliseconds(1), milliseconds(1'001), milliseconds(90s), milliseconds(25h), milliseconds(400 * 24h)}) {
        CHECK(parse_duration(duration_text(duration)).value() == duration);
    }
}

TEST_CASE("a non-zero size requires a binary unit") {
    CHECK(parse_size("0").value() == 0U);
    CHECK(parse_size("512B").value() == 512U);
    CHECK(parse_size("64KiB").value() == 65'536U);
    CHECK(parse_size("10MiB").value() == 10'485'760U);
    CHECK(parse_size("2GiB").value() == 2'147'483'648U);
    CHECK(parse_size("1TiB").value() == 1'099'511'627'776U);
    for (const auto* text :
         {"", "KiB", "64KB", "64k", "64kib", "1.5MiB", "-1B", "99999999999999999999B", "2000TiB", "64 KiB"}) {
        CAPTURE(text);
        CHECK_FALSE(parse_size(text).has_value());
    }
    CHECK(parse_error(parse_size, "64") == "64 has no unit; use 64B for bytes (units: B, KiB, MiB, GiB, TiB)");
    CHECK(size_text(0) == "0");
    CHECK(size_text(100) == "100B");
    CHECK(size_text(64ULL << 20) == "64MiB");
    CHECK(size_text(1025) == "1025B");
}

TEST_CASE("integers must be decimal without a sign, leading zero or exponent") {
    CHECK(parse_integer("0").value() == 0U);
    CHECK(parse_integer("18446744073709551615").value() == 18'446'744'073'709'551'615U);
    for (const auto* text : {"", "010", "00", "-1", "+1", "1e3", "0x10", "1_000", "18446744073709551616", " 1"}) {
        CAPTURE(text);
        CHECK_FALSE(parse_integer(text).has_value());
    }
}

TEST_CASE("a status list accepts final status codes, ranges and classes") {
    oncegate::core::StatusSet set;
    CHECK(add_statuses(set, "409").has_value());
    CHECK(add_statuses(set, "420-422").has_value());
    CHECK(add_statuses(set, "5xx").has_value());
    CHECK(set == oncegate::core::StatusSet{409, 420, 421, 422}.add(500, 599));
    for (const auto* text : {"", "100", "199", "1xx", "0xx", "600", "6xx", "5XX", "5x", "422-420", "500-", "-500",
                             "500-600", "abc", "2000"}) {
        CAPTURE(text);
        oncegate::core::StatusSet untouched;
        CHECK_FALSE(add_statuses(untouched, text).has_value());
        CHECK(untouched.empty());
    }
}

}  // namespace units_test
