// Tests for Retry-After parsing (RFC 9110, section 10.2.3).
#include "http/field_values.hpp"

#include "support/catch.hpp"

namespace oncegate::http::retry_after_test {
namespace {

std::int64_t parse_seconds(std::string_view value) {
    http::Fields fields;
    fields.add("Retry-After", value);
    return retry_after(fields).count();
}

TEST_CASE("Retry-After is capped at one day, and dates and invalid values return zero") {
    CHECK(parse_seconds("120") == 120);
    CHECK(parse_seconds("0") == 0);
    CHECK(parse_seconds("100000000") == 86'400);
    for (const auto* value : {"", "-1", "1.5", "12 apples", "99999999999999", "Fri, 31 Dec 1999 23:59:59 GMT"})
        CHECK(parse_seconds(value) == 0);
    CHECK(retry_after(http::Fields()).count() == 0);
}

}  // namespace
}  // namespace oncegate::http::retry_after_test
