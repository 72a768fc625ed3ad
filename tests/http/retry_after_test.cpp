// Tests for Retry-After parsing (RFC 9110, section 10.2.3).
#include "http/field_values.hpp"

#include "support/catch.hpp"

namespace oncegate::http::retry_after_test {
namespace {

constexpr std::int64_t now = 1'800'000'000;

std::int64_t parse_seconds(std::string_view value) {
    http::Fields fields;
    fields.add("Retry-After", value);
    return retry_after(fields, now).count();
}

TEST_CASE("Retry-After is capped at one day, and past dates and invalid values return zero") {
    CHECK(parse_seconds("120") == 120);
    CHECK(parse_seconds("0") == 0);
    CHECK(parse_seconds("100000000") == 86'400);
    for (const auto* value : {"", "-1", "1.5", "12 apples", "99999999999999", "Fri, 31 Dec 1999 23:59:59 GMT"})
        CHECK(parse_seconds(value) == 0);
    CHECK(retry_after(http::Fields(), now).count() == 0);
}

TEST_CASE("a date in Retry-After is compared with the Date header, or else with the local clock") {
    for (const auto* date :
         {"Sun, 06 Nov 1994 08:51:37 GMT", "Sunday, 06-Nov-94 08:51:37 GMT", "Sun Nov  6 08:51:37 1994"}) {
        const Fields fields{{"Date", "Sun, 06 Nov 1994 08:49:37 GMT"}, {"Retry-After", date}};
        CHECK(retry_after(fields, now).count() == 120);
    }
    CHECK(parse_seconds(http_date(now + 3600)) == 3600);
    CHECK(parse_seconds("Fri, 31 Dec 9999 23:59:59 GMT") == 86'400);
}

}  // namespace
}  // namespace oncegate::http::retry_after_test
