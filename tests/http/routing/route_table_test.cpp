// Tests for route matching, path normalization and the rejection of ambiguous separators.

#include "http/routing/route_table.hpp"

#include <algorithm>

#include "support/catch.hpp"

namespace routing_route_table_test {

using namespace oncegate::http;

namespace {

PathPattern pattern(std::string_view text) {
    auto parsed = PathPattern::parse(text);
    INFO(text << " " << parsed.error().message);
    REQUIRE(parsed.has_value());
    return *parsed;
}

RouteMatch route(std::string_view path, std::vector<std::string> methods = {}, std::string_view host = {}) {
    RouteMatch match;
    if (!path.empty()) match.path = pattern(path);
    match.methods = std::move(methods);
    match.host = host;
    return match;
}

RequestHead request(std::string_view method, std::string_view target, std::string_view host = "example.com") {
    RequestHead head;
    head.method = method;
    head.target = target;
    head.fields = Fields{{"Host", host}};
    return head;
}

constexpr int no_route = -1;
constexpr int ambiguous = -2;

int find_route(const RouteTable& table, const RequestHead& head) {
    const auto index = table.find(head);
    if (index.has_value()) return static_cast<int>(*index);
    return index.error() == RouteTable::Miss::none ? no_route : ambiguous;
}

}  // namespace

TEST_CASE("paths are normalized according to RFC 3986 and duplicate slashes are merged") {
    struct Row {
        std::string_view raw, normalized, section;
    };
    const auto row = GENERATE(values<Row>({
        {"/", "/", ""},
        {"/a/b", "/a/b", ""},
        {"/a/b/", "/a/b/", ""},
        {"/%61%7e%2D%2e%5f", "/a~-._", "6.2.2.2"},
        {"/%41%5A%30", "/AZ0", "6.2.2.2"},
        {"/caf%c3%a9", "/caf%C3%A9", "6.2.2.1"},
        {"/a%2fb%5cc%00", "/a%2Fb%5Cc%00", "6.2.2.1"},
        {"/a%20b", "/a%20b", "6.2.2.2"},
        {"/a%252fb", "/a%252fb", "2.4: decoded once"},
        {"/a/./b", "/a/b", "5.2.4"},
        {"/a/../b", "/b", "5.2.4"},
        {"/a/b/..", "/a/", "5.2.4"},
        {"/a/b/.", "/a/b/", "5.2.4"},
        {"/a/b/../..", "/", "5.2.4"},
        {"/..", "/", "5.2.4"},
        {"/../../a", "/a", "5.2.4"},
        {"/.", "/", "5.2.4"},
        {"/a/b/c/./../../g", "/a/g", "5.2.4"},
        {"/a/%2e%2E/b", "/b", "6.2.2.3"},
        {"/a/%2e/b", "/a/b", "6.2.2.3"},
        {"/a/.%2e/b", "/b", "6.2.2.3"},
        {"/a/...", "/a/...", "5.2.4"},
        {"/a/..b/.c", "/a/..b/.c", "5.2.4"},
        {"//", "/", "slashes merged"},
        {"//a///b//", "/a/b/", "slashes merged"},
        {"//evil/x", "/evil/x", "slashes merged"},
        {"/a//../b", "/b", "slashes merged first"},
        {"*", "*", "no path"},
        {"example.com:443", "example.com:443", "no path"},
    }));
    INFO(row.raw << " RFC 3986 " << row.section);
    CHECK(normalize_path(row.raw) == row.normalized);
    CHECK(normalize_path(row.normalized) == row.normalized);
}

TEST_CASE("path patterns match exact paths, subtrees and placeholders") {
    struct Row {
        std::string_view pattern, path;
        bool matches;
    };
    const auto row = GENERATE(values<Row>({
        {"/v1/payments", "/v1/payments", true},
        {"/v1/payments", "/v1/payments/", false},
        {"/v1/payments", "/v1/payment", false},
        {"/v1/payments", "/v1/payments/1", false},
        {"/v1/payments", "/V1/payments", false},
        {"/v1/payments", "/v1", false},
        {"/v1/payments/", "/v1/payments/", true},
        {"/v1/payments/", "/v1/payments", false},
        {"/", "/", true},
        {"/", "/a", false},
        {"/", "*", false},
        {"/**", "/", true},
        {"/**", "/a/b/c", true},
        {"/**", "*", true},
        {"/**", "example.com:443", true},
        {"/v1/**", "/v1", true},
        {"/v1/**", "/v1/", true},
        {"/v1/**", "/v1/a/b", true},
        {"/v1/**", "/v10", false},
        {"/v1/**", "/", false},
        {"/v1/**", "*", false},
        {"/orders/{id}/refunds", "/orders/7/refunds", true},
        {"/orders/{id}/refunds", "/orders//refunds", false},
        {"/orders/{id}/refunds", "/orders/7/8/refunds", false},
        {"/orders/{id}/refunds", "/orders/7/refunds/", false},
        {"/orders/{id}", "/orders/", false},
        {"/orders/{id}", "/orders/a%2Fb", true},
        {"/orders/{id}/**", "/orders/7", true},
        {"/orders/{id}/**", "/orders/7/x", true},
        {"/orders/{id}/**", "/orders", false},
        {"/{a}/{b}", "/x/y", true},
        {"/%7Euser", "/~user", true},
        {"/caf%c3%a9", "/caf%C3%A9", true},
    }));
    INFO(row.pattern << " on " << row.path);
    CHECK(pattern(row.pattern).matches(row.path) == row.matches);
    CHECK(pattern(row.pattern).text() == row.pattern);
}

TEST_CASE("an invalid path pattern is rejected with an error message") {
    const auto text = GENERATE(values<std::string_view>(
        {"",       "v1",     "*",     "**",   "/a*",          "/*",  "/**/a",  "/a/**b", "/a//b",
         "//",     "/a/./b", "/a/..", "/{id", "/id}",         "/{}", "/a{id}", "/{id}b", "/{a}{b}",
         "/{{a}}", "/a?b",   "/a#b",  "/a b", "/caf\xC3\xA9", "/a%", "/a%zz"}));
    INFO(text);
    const auto parsed = PathPattern::parse(text);
    REQUIRE(parsed.has_error());
    CHECK(!parsed.error().message.empty());
}

TEST_CASE("the first route that matches the method, host and path is selected") {
    const RouteTable table({route("/v1/payments", {"POST", "PATCH"}, "api.example.com"),
                            route("/v1/payments", {"POST"}), route("/v1/**"), route({}, {"OPTIONS"})});
    CHECK(find_route(table, request("POST", "/v1/payments", "api.example.com")) == 0);
    CHECK(find_route(table, request("PATCH", "/v1/payments", "api.example.com")) == 0);
    CHECK(find_route(table, request("POST", "/v1/payments?x=1", "api.example.com")) == 0);
    CHECK(find_route(table, request("POST", "/v1/payments", "other.example.com")) == 1);
    CHECK(find_route(table, request("GET", "/v1/payments", "api.example.com")) == 2);
    CHECK(find_route(table, request("post", "/v1/payments", "api.example.com")) == 2);  // methods are case-sensitive
    CHECK(find_route(table, request("GET", "/v2")) == no_route);
    CHECK(find_route(table, request("OPTIONS", "*")) == 3);
    CHECK(find_route(table, request("OPTIONS", "/v2")) == 3);
    CHECK(find_route(RouteTable({}), request("GET", "/")) == no_route);
}

TEST_CASE("a route table lists the standard and configured methods without duplicates") {
    const auto methods = RouteTable({route("/a", {"PURGE", "POST"}), route("/b", {"PURGE"})}).methods();
    CHECK(std::count(methods.begin(), methods.end(), "PURGE") == 1);
    CHECK(std::count(methods.begin(), methods.end(), "POST") == 1);
    CHECK(std::count(methods.begin(), methods.end(), "PATCH") == 1);
}

TEST_CASE("host matching ignores case, the port and a trailing dot") {
    const RouteTable table({route({}, {}, "api.example.com"), route({}, {}, "*.example.com"), route({}, {}, "[::1]")});
    CHECK(find_route(table, request("GET", "/", "API.Example.COM")) == 0);
    CHECK(find_route(table, request("GET", "/", "api.example.com:8080")) == 0);
    CHECK(find_route(table, request("GET", "/", "api.example.com.")) == 0);
    CHECK(find_route(table, request("GET", "/", "www.example.com")) == 1);
    CHECK(find_route(table, request("GET", "/", "a.b.EXAMPLE.com:80")) == 1);
    CHECK(find_route(table, request("GET", "/", "example.com")) == no_route);
    CHECK(find_route(table, request("GET", "/", ".example.com")) == no_route);
    CHECK(find_route(table, request("GET", "/", "badexample.com")) == no_route);
    CHECK(find_route(table, request("GET", "/", "[::1]:8080")) == 2);
    CHECK(find_route(table, request("GET", "/", "[::1]")) == 2);
}

TEST_CASE("the host of an absolute-form target selects the route") {
    const RouteTable table({route("/x", {}, "one.example"), route("/x", {}, "two.example")});
    CHECK(find_route(table, request("GET", "http://one.example/x", "two.example")) == 0);
    CHECK(find_route(table, request("GET", "http://two.example:80/x?q", "one.example")) == 1);
}

TEST_CASE("equivalent encodings of a path select the same route") {
    const RouteTable table({route("/v1/payments", {"POST"}), route("/**")});
    for (const auto* target :
         {"/v1/payments", "/v1/../v1/payments", "//v1//payments", "/%76%31/payments", "/v1/%2e/payments",
          "/x/%2E%2e/v1/payments", "/./v1/payments", "/v1/payments?a=/../b", "http://example.com/v1/payments"}) {
        INFO(target);
        CHECK(find_route(table, request("POST", target)) == 0);
    }
}

TEST_CASE("an encoded path separator is rejected if and only if decoding it would select another route") {
    const RouteTable table(
        {route("/v1/payments", {"POST"}), route("/files/**"), route("/v1/{id}"), route("/open/{id}/x")});
    struct Row {
        std::string_view target;
        int route;
    };
    const auto row = GENERATE(values<Row>({
        {"/v1%2Fpayments", ambiguous},
        {"/v1%2fpayments", ambiguous},
        {"/v1%5Cpayments", ambiguous},
        {"/v1\\payments", ambiguous},
        {"/v1/payments%00", ambiguous},
        {"/v1/payments%00.jpg", ambiguous},
        {"/files/..%2Fv1%2Fpayments", ambiguous},
        {"/files/..\\v1\\payments", ambiguous},
        // These targets change route if a server decodes only some separators or truncates the path at NUL.
        {"/files/..%2fv1%2fpayments%5c..%5c..%5cx", ambiguous},
        {"/files/..%5cv1%5cpayments%2f..%2f..%2fx", ambiguous},
        {"/files/..%2fv1%2fpayments%00x", ambiguous},
        {"/files/a%2Fb", 1},
        {"/files/a\\b", 1},
        {"/files/a%5cb%00", 1},
        {"/files%2Fa/b", ambiguous},
        {"/v1/a%2Fb", ambiguous},
        {"/open/a%2Fb", no_route},
        {"/other%2Fa", no_route},
        {"/files/a%20b", 1},
        {"/v1/a%252Fb", 2},
    }));
    INFO(row.target);
    CHECK(find_route(table, request("POST", row.target)) == row.route);
}

TEST_CASE("a path separator in the query string never makes the route ambiguous") {
    const RouteTable table({route("/v1/payments"), route("/**")});
    CHECK(find_route(table, request("POST", "/v1/payments?next=%2Fx%5C%00\\")) == 0);
}

TEST_CASE("asterisk-form and authority-form targets match only catch-all routes") {
    const RouteTable table({route("/"), route("/v1/**"), route("/**")});
    CHECK(find_route(table, request("OPTIONS", "*")) == 2);
    CHECK(find_route(table, request("CONNECT", "example.com:443")) == 2);
    CHECK(find_route(RouteTable({route("/"), route("/v1/**")}), request("OPTIONS", "*")) == no_route);
}

TEST_CASE("the placeholder syntax of another router is rejected with the supported spelling") {
    struct Row {
        std::string_view text, advice;
    };
    const auto row = GENERATE(values<Row>({
        {"/orders/:order", "use {order}"},
        {"/orders/<int:order_id>", "use {order_id}"},
        {"/orders/[order]", "use {order}"},
        {"/orders/$order", "use {order}"},
        {"/orders/{order:int}", "use {order}"},
    }));
    CAPTURE(row.text);
    const auto parsed = PathPattern::parse(row.text);
    REQUIRE(parsed.has_error());
    INFO(parsed.error().message);
    CHECK(parsed.error().message.find(row.advice) != std::string::npos);
}

TEST_CASE("custom methods and OData segments are literals") {
    for (const auto* text : {"/orders/x:cancel", "/orders/$batch"}) {
        INFO(text);
        CHECK(pattern(text).matches(text));
        CHECK_FALSE(pattern(text).matches("/orders/1"));
    }
}

TEST_CASE("respell ignores case, a trailing slash and a suffix, and keeps the variable segments") {
    struct Row {
        std::string_view text, path, respelled;
    };
    const auto row = GENERATE(values<Row>({
        {"/v1/pay", "/V1/PAY", "/v1/pay"},
        {"/v1/pay", "/v1/pay/", "/v1/pay"},
        {"/v1/pay/", "/v1/pay", "/v1/pay/"},
        {"/v1/pay", "/v1/pay.pdf", "/v1/pay"},
        {"/v1/pay.json", "/v1/pay", "/v1/pay.json"},
        {"/orders/{id}/refund", "/Orders/Ab/Refund", "/orders/Ab/refund"},
        {"/v1/**", "/V1/Ab/Cd", "/v1/Ab/Cd"},
        {"/v1/**", "/V1", "/v1"},
        {"/", "/", "/"},
    }));
    CAPTURE(row.text, row.path);
    CHECK(pattern(row.text).respell(row.path).value_or("") == row.respelled);
}

TEST_CASE("respell rejects the path of a different resource") {
    for (const auto* path : {"/", "*", "/v1", "/v2/pay", "/v1/payouts", "/v1/pay/1", "/v1.json/pay"}) {
        INFO(path);
        CHECK_FALSE(pattern("/v1/pay").respell(path).has_value());
    }
}

TEST_CASE("respell accepts an empty segment for a placeholder, as Fastify does, but not a missing segment") {
    CHECK(pattern("/orders/{id}").respell("/orders/").has_value());
    CHECK_FALSE(pattern("/orders/{id}").respell("/orders").has_value());
}

TEST_CASE("variants of a path share a canonical path unless the route has an exact path") {
    auto match = route(GENERATE(as<std::string_view>(), "", "/v1/**"));
    for (const auto* path : {"/v1/pay", "/v1/PAY", "/v1/pay/", "/v1/pay.json", "/v1/pay;a=1"}) {
        INFO(path);
        match.exact_path = false;
        CHECK(match.canonical_path(path) == "/v1/pay");
        match.exact_path = true;
        CHECK(match.canonical_path(path) == path);
    }
}

TEST_CASE("a canonical path preserves identifiers and required escapes") {
    CHECK(pattern("/orders/{id}/**").canonical("/orders/Ab/Refund") == "/orders/Ab/refund");
    CHECK(pattern("/orders/{id}").canonical("/orders/1.5") == "/orders/1.5");
    CHECK(pattern("/orders/{id}").canonical("/orders/a%3Fb") == "/orders/a%3Fb");
    CHECK(PathPattern().canonical("/") == "/");
}

TEST_CASE("the common examples of two patterns are the most general paths that match both") {
    struct Row {
        std::string_view first, second;
        std::vector<std::string> examples;
    };
    const auto row = GENERATE(values<Row>({
        {"/a/{x}", "/{y}/b", {"/a/b"}},
        {"/a/{x}", "/a/**", {"/a/{ID}"}},
        {"/", "/**", {"/"}},
        {"/a/**", "/b/**", {}},
        {"/a", "/a/{x}", {}},
    }));
    CAPTURE(row.first, row.second);
    CHECK(pattern(row.first).common_examples(pattern(row.second)) == row.examples);
    CHECK(pattern(row.second).common_examples(pattern(row.first)) == row.examples);
}

TEST_CASE("two subtrees have common examples with up to eight extra segments") {
    const auto examples = pattern("/a/**").common_examples(pattern("/**"));
    REQUIRE(examples.size() == 9);
    CHECK(examples.front() == "/a");
    CHECK(examples.back() == "/a/{ID}/{ID}/{ID}/{ID}/{ID}/{ID}/{ID}/{ID}");
}

TEST_CASE("a header condition matches one exact header and resembles its variants") {
    struct Row {
        std::string_view name;
        Fields fields;
        bool matches, resembles;
    };
    const auto row = GENERATE(values<Row>({
        {"exact value", {{"x-action", "pay"}}, true, true},
        {"upper case", {{"X-Action", "PAY"}}, false, true},
        {"underscore", {{"X_Action", "pay"}}, false, true},
        {"list", {{"X-Action", "read, pay"}}, false, true},
        {"repeated", {{"X-Action", "pay"}, {"X-Action", "read"}}, false, true},
        {"hop-by-hop", {{"X-Action", "pay"}, {"Connection", "x-action"}}, false, true},
        {"other value", {{"X-Action", "payout"}}, false, false},
        {"other name", {{"X-Other", "pay"}}, false, false},
    }));
    INFO(row.name);
    RouteMatch match;
    match.headers.add("X-Action", "pay");
    CHECK(match.matches_headers(row.fields) == row.matches);
    CHECK(match.resembles_headers(row.fields) == row.resembles);

    // Every header of the condition is required.
    match.headers.add("X-Version", "2");
    CHECK_FALSE(match.matches_headers(row.fields));
    CHECK_FALSE(match.resembles_headers(row.fields));
}

}  // namespace routing_route_table_test
