// Tests for a route's `headers` setting.

#include "http/routing/edits.hpp"

#include "support/catch.hpp"

namespace routing_header_edits_test {

using namespace oncegate::http;

TEST_CASE("header edits remove or replace every line with a matching name") {
    Fields fields{{"Server", "x"}, {"Set-Cookie", "a"}, {"set-cookie", "b"}, {"X-From", "client"}, {"x-from", "other"}};
    apply({{{"X-From", "edge"}, {"X-New", ""}}, {"SERVER", "Set-Cookie", "X-None"}}, fields);
    CHECK(fields == Fields{{"X-From", "edge"}, {"X-New", ""}});
}

TEST_CASE("empty header edits leave the fields unchanged") {
    const Fields before{{"A", "b"}, {"a", "c"}};
    Fields fields = before;
    CHECK(HeaderEdits{}.empty());
    apply(HeaderEdits{}, fields);
    CHECK(fields == before);
}

}  // namespace routing_header_edits_test
