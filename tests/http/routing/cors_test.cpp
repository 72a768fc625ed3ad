// Tests for CORS origin validation, preflight detection and response headers (Fetch standard).

#include "http/routing/cors.hpp"

#include "support/catch.hpp"

namespace routing_cors_test {

using namespace oncegate::http;

namespace {

RequestHead make_request(std::string method, Fields fields) {
    RequestHead head;
    head.method = std::move(method);
    head.target = "/pay";
    head.fields = std::move(fields);
    return head;
}

CorsHeaders make_cors(std::string origin, Credentials credentials = Credentials::omitted) {
    CorsHeaders out;
    out.allow_origin = std::move(origin);
    out.credentials = credentials;
    out.expose = "Retry-After, Link";
    return out;
}

Fields apply_cors(const CorsHeaders& cors, Fields fields) {
    cors.apply(fields);
    return fields;
}

}  // namespace

TEST_CASE("a valid origin has a lower-case scheme and host and an optional port") {
    const auto origin = GENERATE("https://shop.example", "http://localhost:3000", "https://a.b-c.example:8443",
                                 "http://127.0.0.1:8080", "http://[::1]:3000", "https://[2001:db8::1]",
                                 "capacitor://localhost", "chrome-extension://gighmmpiobklfepjocnamgkkbiglidom");
    INFO(origin);
    CHECK(validate_origin(origin).has_value());
}

TEST_CASE("origins that are malformed, non-canonical or null are rejected") {
    const auto origin = GENERATE(
        "", "null", "shop.example", "https://", "https://shop.example/", "https://shop.example/app",
        "HTTPS://shop.example", "https://Shop.example", "https://*.shop.example", "https://shop.example:443",
        "http://shop.example:80", "https://shop.example:", "https://shop.example:0", "https://shop.example:65536",
        "https://shop.example:080", "https://a b", "https://a,https://b", "https://user@shop.example",
        "https://shop.example?q", "1http://a", "https://[::1", "https://[]", "://a", "https://caf\xC3\xA9.example");
    INFO(origin);
    CHECK(!validate_origin(origin).has_value());
}

TEST_CASE("an origin may use the default port of a different scheme") {
    CHECK(validate_origin("http://shop.example:443").has_value());
    CHECK(validate_origin("https://shop.example:80").has_value());
    CHECK(validate_origin("https://shop.example:65535").has_value());
}

TEST_CASE("a preflight is OPTIONS with one origin and one requested method") {
    const Fields fields{{"Origin", "https://a"}, {"Access-Control-Request-Method", "POST"}};
    CHECK(preflight_method(make_request("OPTIONS", fields)) == "POST");
    CHECK(!preflight_method(make_request("POST", fields)));
    CHECK(!preflight_method(make_request("options", fields)));
    CHECK(!preflight_method(make_request("OPTIONS", {{"Origin", "https://a"}})));
    CHECK(!preflight_method(make_request("OPTIONS", {{"Access-Control-Request-Method", "POST"}})));
    CHECK(!preflight_method(make_request("OPTIONS", {{"Origin", ""}, {"Access-Control-Request-Method", "POST"}})));
    CHECK(!preflight_method(
        make_request("OPTIONS", {{"Origin", "https://a"}, {"Access-Control-Request-Method", "PO ST"}})));
    CHECK(!preflight_method(make_request("OPTIONS", {{"Origin", "https://a"},
                                                     {"Access-Control-Request-Method", "POST"},
                                                     {"access-control-request-method", "PUT"}})));
}

TEST_CASE("a repeated Origin header is treated as missing") {
    CHECK(request_origin(make_request("POST", {{"Origin", "https://a"}})) == "https://a");
    CHECK(!request_origin(make_request("POST", {{"Origin", "https://a"}, {"origin", "https://b"}})));
    CHECK(!request_origin(make_request("POST", {})));
}

TEST_CASE("origins are compared byte by byte") {
    const std::vector<std::string> allowed{"https://shop.example", "http://localhost:3000"};
    CHECK(allowed_origin(allowed, Credentials::omitted, "https://shop.example") == "https://shop.example");
    CHECK(allowed_origin(allowed, Credentials::included, "http://localhost:3000") == "http://localhost:3000");
    for (const auto other : {"https://shop.example.evil", "https://shop.exampl", "http://shop.example", "null", "*", "",
                             "https://SHOP.example", "https://shop.example/"}) {
        INFO(other);
        CHECK(!allowed_origin(allowed, Credentials::omitted, other));
    }
}

TEST_CASE("a wildcard origin applies only if credentials are omitted") {
    CHECK(allowed_origin({"*"}, Credentials::omitted, "https://any.example") == "*");
    CHECK(allowed_origin({"*"}, Credentials::omitted, "null") == "*");
    CHECK(!allowed_origin({"*"}, Credentials::included, "https://any.example"));
    CHECK(!allowed_origin({"*"}, Credentials::included, "*"));
}

TEST_CASE("a response to an allowed origin includes the CORS headers") {
    CHECK(apply_cors(make_cors("https://a"), {{"Content-Type", "text/plain"}}) ==
          Fields{{"Content-Type", "text/plain"},
                 {"Vary", "Origin"},
                 {"Access-Control-Allow-Origin", "https://a"},
                 {"Access-Control-Expose-Headers", "Retry-After, Link"}});
    CHECK(apply_cors(make_cors("https://a", Credentials::included), {}).find("Access-Control-Allow-Credentials") ==
          "true");
    CHECK(!apply_cors(make_cors("https://a"), {}).contains("Access-Control-Allow-Credentials"));
}

TEST_CASE("only Vary is added to a response for a disallowed origin") {
    CHECK(apply_cors(make_cors(""), {{"Age", "1"}}) == Fields{{"Age", "1"}, {"Vary", "Origin"}});
}

TEST_CASE("the route's CORS headers replace those from the upstream") {
    const Fields upstream{{"access-control-allow-origin", "*"},
                          {"Access-Control-Allow-Credentials", "true"},
                          {"ACCESS-CONTROL-EXPOSE-HEADERS", "X-Secret"},
                          {"Timing-Allow-Origin", "*"}};
    CHECK(apply_cors(make_cors(""), upstream) == Fields{{"Timing-Allow-Origin", "*"}, {"Vary", "Origin"}});
    const auto out = apply_cors(make_cors("https://a"), upstream);
    CHECK(out.count("Access-Control-Allow-Origin") == 1);
    CHECK(out.find("Access-Control-Allow-Origin") == "https://a");
    CHECK(out.combined("Access-Control-Expose-Headers") == "Retry-After, Link");
}

TEST_CASE("Origin is appended to Vary unless Vary already covers it") {
    const auto vary = [](Fields fields) {
        return apply_cors(make_cors("https://a"), std::move(fields)).combined("Vary");
    };
    CHECK(vary({{"Vary", "Accept-Encoding"}}) == "Accept-Encoding, Origin");
    CHECK(vary({{"Vary", "Accept, origin"}}) == "Accept, origin");
    CHECK(vary({{"Vary", "Accept"}, {"vary", "Origin"}}) == "Accept, Origin");
    CHECK(vary({{"Vary", "*"}}) == "*");
    CHECK(vary({{"Vary", "X-Origin"}}) == "X-Origin, Origin");
}

TEST_CASE("a preflight response includes Access-Control headers only for an allowed origin") {
    PreflightResponse response;
    response.cors = make_cors("https://a");
    response.methods = "POST, PATCH";
    response.headers = "Idempotency-Key, Content-Type";
    CHECK(response.fields() == Fields{{"Vary", "Origin, Access-Control-Request-Method, Access-Control-Request-Headers"},
                                      {"Access-Control-Allow-Origin", "https://a"},
                                      {"Access-Control-Allow-Methods", "POST, PATCH"},
                                      {"Access-Control-Allow-Headers", "Idempotency-Key, Content-Type"},
                                      {"Access-Control-Max-Age", "600"}});
    response.cors = make_cors("");
    CHECK(response.fields() ==
          Fields{{"Vary", "Origin, Access-Control-Request-Method, Access-Control-Request-Headers"}});
}

TEST_CASE("add_field_name skips duplicates case-insensitively") {
    std::string list;
    for (const auto name : {"Link", "", "link", "Retry-After", "LINK"}) add_field_name(list, name);
    CHECK(list == "Link, Retry-After");
}

TEST_CASE("inherited headers grant only what the CORS check of the Fetch standard allows") {
    struct Row {
        std::string_view allow_origin, allow_credentials;
        bool is_allowed;
        Credentials credentials;
    };
    const auto row = GENERATE(values<Row>({
        {"https://a.example", "true", true, Credentials::included},
        {"https://a.example", "True", true, Credentials::omitted},
        {"*", "true", true, Credentials::omitted},
        {"https://b.example", "true", false, Credentials::omitted},
        {"https://A.example", "true", false, Credentials::omitted},
        {"https://a.example, https://b.example", "true", false, Credentials::omitted},
    }));
    CAPTURE(row.allow_origin, row.allow_credentials);
    const Fields fields{{"Access-Control-Allow-Origin", row.allow_origin},
                        {"Access-Control-Allow-Credentials", row.allow_credentials},
                        {"Access-Control-Expose-Headers", "Link"}};
    CHECK(allows_origin(fields, "https://a.example") == row.is_allowed);
    const auto cors = inherited_headers(fields, "https://a.example");
    CHECK(cors.is_inherited());
    CHECK(cors.allow_origin == (row.is_allowed ? row.allow_origin : ""));
    CHECK(cors.expose == (row.is_allowed ? "Link" : ""));
    CHECK(cors.credentials == row.credentials);
}

TEST_CASE("only inherited headers mark a response that does not allow the origin as private") {
    struct Row {
        std::string_view name;
        Fields fields;
        bool is_private;
    };
    const auto row = GENERATE(values<Row>({
        {"same origin", {{"Access-Control-Allow-Origin", "https://a.example"}}, false},
        {"other origin", {{"Access-Control-Allow-Origin", "https://b.example"}}, true},
        {"repeated", {{"Access-Control-Allow-Origin", "*"}, {"Access-Control-Allow-Origin", "*"}}, true},
        {"missing", {}, true},
    }));
    INFO(row.name);
    auto fields = row.fields;
    make_cors("https://a.example").mark_if_private(fields);
    CHECK_FALSE(take_private_mark(fields));

    inherited_headers({{"Access-Control-Allow-Origin", "*"}}, "https://a.example").mark_if_private(fields);
    CHECK(take_private_mark(fields) == row.is_private);
    CHECK(fields == row.fields);
}

}  // namespace routing_cors_test
