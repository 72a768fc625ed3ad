// Retry-After, RFC 9110 §10.2.3.
#include "http/retry_after.hpp"

#include "support/catch.hpp"

namespace oncegate::http::retry_after_test {
namespace {

std::int64_t seconds_of(std::string_view value) {
    http::Fields fields;
    fields.add("Retry-After", value);
    return retry_after(fields).count();
}

TEST_CASE("a number of seconds is a pause, anything else is none") {
    CHECK(seconds_of("120") == 120);
    CHECK(seconds_of("0") == 0);
    CHECK(seconds_of("100000000") == 86'400);
    for (const auto* value : {"", "-1", "1.5", "12 apples", "99999999999999", "Fri, 31 Dec 1999 23:59:59 GMT"})
        CHECK(seconds_of(value) == 0);
    CHECK(retry_after(http::Fields()).count() == 0);
}

}  // namespace
}  // namespace oncegate::http::retry_after_test
