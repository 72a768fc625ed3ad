// The policy page publishes each route's idempotency policy as HTML and as JSON.

#include "idempotency/discovery/page.hpp"

#include <boost/json/parse.hpp>

#include "core/policy/problem.hpp"
#include "support/catch.hpp"
#include "support/net/scripted_peer.hpp"
#include "support/proxy/proxy_under_test.hpp"

namespace discovery_page_test {

using namespace oncegate;
namespace json = boost::json;
using core::KeyLocation;
using core::KeyRule;

namespace {

constexpr std::string_view page_url = "http://a/.well-known/idempotency";

config::Config make_config(const std::function<void(config::Route&)>& adjust = {}) {
    config::Config config;
    config.server.limits.request_body = 16U << 20;
    config::Route pay;
    pay.name = "pay <all>";
    pay.enforced_methods = {"POST"};
    pay.policy.emplace();
    pay.policy->scope = {{core::ScopePart::Kind::route, {}, false},
                         {core::ScopePart::Kind::header, "Authorization", true}};
    pay.policy->key.syntax = core::KeySyntax::any;
    pay.policy->ttl = std::chrono::hours(72);
    if (adjust) adjust(pay);
    config.routes.push_back(pay);
    config::Route plain;
    plain.name = "plain";
    config.routes.push_back(plain);
    return config;
}

json::object only_route(const config::Config& config) {
    const auto page = json::parse(idempotency::policy_page_json(config, page_url)).as_object();
    REQUIRE(page.at("routes").as_array().size() == 1);
    return page.at("routes").as_array()[0].as_object();
}

bool html_contains(const config::Config& config, std::string_view text) {
    return idempotency::policy_page_html(config).find(text) != std::string::npos;
}

bool has_row(const config::Config& config, const std::string& name, const std::string& value) {
    return html_contains(config, ">" + name + "</th><td>" + value + "</td>");
}

}  // namespace

TEST_CASE("the JSON policy discovery page lists the policy of keyed routes and omits pass-through routes") {
    const auto route = only_route(make_config());
    const auto expected = json::parse(R"({
        "route": "pay <all>", "mode": "enforce", "host": null, "path": "/**", "headers": [], "methods": ["POST"],
        "documentation": "http://a/.well-known/idempotency",
        "key": {"from": [["header:Idempotency-Key"]], "required": true, "syntax": "any",
                "min_length": 1, "max_length": 255, "pattern": null, "reject_personal_data": false,
                "ignore_uuid_case": false},
        "scope": ["route", "header:Authorization?"],
        "fingerprint": {"include": ["method", "host", "path", "query", "header:Content-Type?", "operation", "body"],
                        "body": "auto",
                        "ignore": [], "mismatch_status": 422},
        "in_flight": {"action": "reject", "wait_ms": 0, "retry_after_ms": 1000},
        "unknown_outcome": "hold",
        "delivery": "sync", "accepted_status": null, "background_retry": false, "request_body_limit": 16777216,
        "signature_header": null,
        "record": {"free_statuses": "307, 308, 401, 403, 407, 409, 419, 421, 423, 425, 429, 408?, 503?, 529?",
                   "unknown_statuses": "502, 504", "upstream_decides": false, "body_limit": 67108864,
                   "respect_no_store": false},
        "replay": {"mode": "stored", "marker": "Idempotent-Replayed", "date": "original"},
        "ttl_ms": 259200000, "after_ttl": "execute", "tombstone_ms": 0, "store_down": "reject",
        "status_endpoint": false, "errors": {}})");
    CHECK(json::value(route) == expected);
}

TEST_CASE("the JSON policy discovery page lists the limits and every problem type") {
    auto config = make_config();
    config.server.limits.request_body = 1234;
    const auto page = json::parse(idempotency::policy_page_json(config, page_url)).as_object();
    CHECK(page.at("limits").at("request_body").as_int64() == 1234);
    const auto& problems = page.at("problems").as_array();
    REQUIRE(problems.size() == core::all_problem_kinds().size());
    for (std::size_t i = 0; i < problems.size(); ++i) {
        const auto kind = core::all_problem_kinds()[i];
        CHECK(problems[i].at("type").as_string() ==
              std::string(page_url).append("#").append(core::fragment(kind)).c_str());
        CHECK(problems[i].at("status").as_int64() == core::default_status(kind));
        CHECK(problems[i].at("explanation").as_string() == core::explanation(kind));
    }
}

TEST_CASE("the policy discovery page lists all key sources") {
    const auto config = make_config([](config::Route& route) {
        auto& key = route.policy->key;
        key.from = {{{KeyLocation::Kind::header, "ce-source"}, {KeyLocation::Kind::header, "ce-id"}},
                    {{KeyLocation::Kind::json, "/id"}},
                    {{KeyLocation::Kind::query, "ClientToken"}},
                    {{KeyLocation::Kind::form, "token"}}};
        key.required = false;
        key.reject_personal_data = true;
        key.pattern_text = "[a-z<]+";
    });
    const auto key = only_route(config).at("key").as_object();
    CHECK(
        key.at("from") ==
        json::parse(R"([["header:ce-source", "header:ce-id"], ["json:/id"], ["query:ClientToken"], ["form:token"]])"));
    CHECK(key.at("required").as_bool() == false);
    CHECK(key.at("pattern").as_string() == "[a-z<]+");
    CHECK(key.at("reject_personal_data").as_bool());
    CHECK(has_row(config, "key.from", "header:ce-source, header:ce-id or json:/id or query:ClientToken or form:token"));
    CHECK(has_row(config, "key.required", "no"));
    CHECK(has_row(config, "key.pattern", "[a-z&lt;]+"));
}

TEST_CASE("the policy discovery page describes the fingerprint") {
    const auto json_body = make_config([](config::Route& route) {
        auto& rule = route.policy->fingerprint;
        rule.include = {{core::FingerprintPart::Kind::json, "/amount", false},
                        {core::FingerprintPart::Kind::body, {}, false}};
        rule.body = core::BodyComparison::json;
        rule.ignore = {"/metadata/sent_at"};
        rule.mismatch_status = 409;
    });
    CHECK(only_route(json_body).at("fingerprint") ==
          json::parse(R"({"include": ["json:/amount", "body"], "body": "json", "ignore": ["/metadata/sent_at"],
                          "mismatch_status": 409})"));
    CHECK(has_row(json_body, "fingerprint.ignore", "/metadata/sent_at"));
    CHECK(has_row(json_body, "fingerprint.mismatch_status", "409"));
    const auto off = make_config([](config::Route& route) { route.policy->fingerprint.off = true; });
    CHECK(only_route(off).at("fingerprint").is_null());
    CHECK_FALSE(html_contains(off, ">fingerprint"));
}

TEST_CASE("the policy discovery page describes asynchronous delivery and background retries") {
    const auto config = make_config([](config::Route& route) {
        route.policy->delivery = core::Delivery::async;
        route.policy->completer.emplace();
    });
    CHECK(only_route(config).at("delivery").as_string() == "async");
    CHECK(has_row(config, "accepted_status", "202"));
    CHECK(has_row(config, "request_body_limit", "8MiB"));
    const auto completer = make_config([](config::Route& route) {
        route.policy->unknown_outcome = core::UnknownOutcomeRule::retry;
        route.policy->completer.emplace();
    });
    CHECK(has_row(completer, "background_retry", "yes"));
}

TEST_CASE("the policy discovery page marks observed routes and omits disabled routes") {
    const auto observed = make_config([](config::Route& route) { route.policy->mode = core::Mode::observe; });
    CHECK(only_route(observed).at("mode").as_string() == "observe");
    const auto off = make_config([](config::Route& route) { route.policy->mode = core::Mode::off; });
    CHECK(json::parse(idempotency::policy_page_json(off, page_url)).at("routes").as_array().empty());
    CHECK(html_contains(off, "No route has an idempotency policy."));
}

TEST_CASE("the policy discovery page describes expiry, waiting, store outages and error formats") {
    const auto config = make_config([](config::Route& route) {
        auto& policy = *route.policy;
        policy.after_ttl = core::AfterTtl::reject;
        policy.tombstone = std::chrono::hours(48);
        policy.in_flight.action = core::InFlightRule::Action::wait;
        policy.in_flight.wait = std::chrono::milliseconds(200);
        policy.store_down = core::StoreDown::pass;
        policy.unknown_outcome = core::UnknownOutcomeRule::retry;
        policy.replay.mode = core::ReplayRule::Content::refresh;
        policy.errors = {{core::ProblemKind::key_missing, {"application/vnd.api+json", "{}"}}};
        policy.documentation = "https://docs.example/idem?a&b";
    });
    const auto route = only_route(config);
    CHECK(route.at("after_ttl").as_string() == "reject");
    CHECK(route.at("tombstone_ms").as_int64() == 48LL * 3600 * 1000);
    CHECK(route.at("in_flight").at("wait_ms").as_int64() == 200);
    CHECK(route.at("store_down").as_string() == "pass");
    CHECK(route.at("unknown_outcome").as_string() == "retry");
    CHECK(route.at("replay").at("mode").as_string() == "refresh");
    CHECK(route.at("errors") == json::parse(R"({"key-missing": "application/vnd.api+json"})"));
    CHECK(route.at("documentation").as_string() == "https://docs.example/idem?a&b");
    CHECK(has_row(config, "in_flight.wait", "200ms"));
    CHECK(has_row(config, "documentation", "https://docs.example/idem?a&amp;b"));
    CHECK(has_row(config, "errors.key-missing", "application/vnd.api+json"));
}

TEST_CASE("the HTML policy discovery page has an anchor and an explanation for every problem type") {
    const auto html = idempotency::policy_page_html(make_config());
    for (const auto kind : core::all_problem_kinds()) {
        const auto anchor = "id=\"" + std::string(core::fragment(kind)) + "\"";
        INFO(anchor);
        CHECK(html.find(anchor) != std::string::npos);
        CHECK(html.find(core::explanation(kind).substr(0, 30)) != std::string::npos);
    }
    CHECK(html.find("pay &lt;all&gt;") != std::string::npos);
    CHECK(html.find("pay <all>") == std::string::npos);
    CHECK(html.find("<script") == std::string::npos);
}

TEST_CASE("the policy discovery page does not reveal upstream or store details") {
    auto config = make_config([](config::Route& route) {
        route.host.kind = config::HostRule::Kind::name;
        route.host.name = "secret-host.internal";
    });
    config::Upstream upstream;
    upstream.name = "secret-upstream";
    base::Endpoint server;
    server.host = "secret-server.internal";
    server.authority = "secret-server.internal:9000";
    upstream.servers.push_back(server);
    config.upstreams.push_back(upstream);
    config.store.url = "postgresql://secret-user@secret-db/x";
    CHECK(idempotency::policy_page_html(config).find("secret") == std::string::npos);
    CHECK(idempotency::policy_page_json(config, page_url).find("secret") == std::string::npos);
}

TEST_CASE("JSON is selected if Accept prefers it to HTML") {
    const auto accept = GENERATE(
        "application/json", "application/json, text/plain, */*", "Application/JSON;q=0.9, text/*;q=0.1",
        "text/html;q=0.5, application/json", "application/*", "application/problem+json", "text/html;q=0, */*",
        "application/json;q=0.3,text/html;q=0.2,*/*;q=0.1", "application/json;charset=utf-8;q=1.0, text/html;q=0.999");
    INFO(accept);
    CHECK(idempotency::prefers_json(accept));
}

TEST_CASE("HTML is selected for any other Accept value") {
    const auto accept = GENERATE(
        "", "*/*", "text/html", "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8",
        "text/html, application/json", "application/json;q=0.9, text/html", "application/json;q=0",
        "text/*, application/json;q=0.5", "image/png", "application/jsonp", ",,", "*/*, application/json;q=0.1");
    INFO(accept);
    CHECK(!idempotency::prefers_json(accept));
}

TEST_CASE("the proxy listener serves the policy discovery page as HTML or JSON") {
    test::RefusingPort closed_port;
    const test::ProxyUnderTest proxy(closed_port.port());
    const auto html = proxy.send("GET /.well-known/idempotency HTTP/1.1\r\nHost: a\r\nAccept: text/html\r\n\r\n");
    CHECK(test::status_code(html.head) == 200);
    CHECK(test::has_line(html.head, "Content-Type: text/html; charset=utf-8"));
    CHECK(test::has_line(html.head, "Vary: Accept"));
    CHECK(html.head.find("Content-Security-Policy: default-src 'none';") != std::string::npos);
    const auto as_json =
        proxy.send("GET /.well-known/idempotency HTTP/1.1\r\nHost: a\r\nAccept: application/json\r\n\r\n");
    CHECK(test::has_line(as_json.head, "Content-Type: application/json"));
    CHECK_NOTHROW(json::parse(as_json.body));
}

TEST_CASE("a HEAD request for the policy discovery page returns its length and no body") {
    test::RefusingPort closed_port;
    const test::ProxyUnderTest proxy(closed_port.port());
    auto client = proxy.connect();
    client.send("HEAD /.well-known/idempotency HTTP/1.1\r\nHost: a\r\n\r\n");
    const auto head = client.read_head();
    CHECK(test::status_code(head) == 200);
    const auto page = proxy.send("GET /.well-known/idempotency HTTP/1.1\r\nHost: a\r\n\r\n");
    CHECK(test::has_line(head, "Content-Length: " + std::to_string(page.body.size())));
    client.send("GET /.well-known/idempotency HTTP/1.1\r\nHost: a\r\n\r\n");
    CHECK(test::status_code(client.read_head()) == 200);
}

}  // namespace discovery_page_test
