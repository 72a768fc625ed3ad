// Tests which routes may have the default scope, and which may share a scope.

#include "routing/shared_scope.hpp"

#include "config/support.hpp"

namespace shared_scope_test {

using namespace config_test;

namespace {

std::string route(const std::string& match, const std::string& settings = "", const std::string& policy = "ttl: 1h") {
    const std::string upstream = settings.starts_with("upstream") ? "" : "upstream: app, ";
    return upstream + "match: { " + match + " }, idempotency: { " + policy + " }" + (settings.empty() ? "" : ", ") +
           settings;
}

std::string file(const std::string& first, const std::string& second) {
    return "server: { listeners: [{ bind: ':8080' }] }\n"
           "upstreams: { app: { servers: ['http://app'] }, other: { servers: ['http://other'] } }\n"
           "routes:\n- { name: a, " +
           first + " }\n- { name: b, " + second + " }\n";
}

const std::string all = route("path: /**");
const std::string authorize = "authorize: { url: 'http://auth/check' }";
const std::string tenant = "headers: { request: { set: { X-Shop: a } } }";
const std::string by_header = "path: /a, headers: { X-Version: '2' }";

}  // namespace

TEST_CASE("a policy whose keys belong to one endpoint must name its scope") {
    const auto policy = GENERATE(as<std::string>{}, "preset: webhook", "preset: cloudevents", "preset: toss",
                                 "delivery: async", "fingerprint: off", "fingerprint: { include: [body] }");
    INFO(policy);
    CHECK(load_errors(with_policy("{ " + policy + " }")).find("scope is required with") != std::string::npos);
    CHECK(load_errors(with_policy("{ scope: [route], " + policy + " }")).empty());
}

TEST_CASE("routes with different services, access rules or operations cannot share the default scope") {
    const auto [first, second, text] = GENERATE(table<std::string, std::string, std::string>({
        {route("path: /a", "upstream: other"), all, "differ in upstream"},
        {route("path: /a", "upstream: other", "mode: observe"), all, "differ in upstream"},
        {route("path: /a", "upstream: other", "scope: [caller]"), all, "differ in upstream"},
        {route("path: /a", authorize), all, "differ in authorize"},
        {route("path: /a", "", "scope: [caller], fingerprint: off"), all, "omits the path"},
        {route("host: orders"), route("host: billing"), "differ in match.host"},
        {route("host: billing"), all, "differ in match.host"},
        {route(by_header), all, "differ in match.headers"},
        {route("host: a.example", "", "fingerprint: { include: [path] }"), route("host: b.example"), "match.host"},
        {route("host: orders", "host: a.example"), all, "differ in host"},
        {route(by_header, "rewrite: { prefix: /a, to: /v2 }"), all, "differ in rewrite"},
        {route(by_header, tenant), all, "differ in headers.request"},
        {route(by_header, "", "credentials: { include: ['header:X-Shop'] }"), all, "differ in credentials"},
    }));
    const auto errors = load_errors(file(first, second));
    CAPTURE(first, errors);
    CHECK(errors.find(text) != std::string::npos);
}

TEST_CASE("routes may differ if their scopes or fingerprints separate their requests") {
    const auto [first, second] = GENERATE(table<std::string, std::string>({
        {route("path: /a", "upstream: other", "scope: [route, 'caller?']"), all},
        {route("path: /a", "upstream: other", "mode: off"), all},
        {route("path: /a", authorize), route("path: /b", authorize)},
        {route("path: /a", tenant), all},
        {route("host: a.example", tenant), all},
        {route("host: '*.a.example', headers: { X-A: b }", tenant), route("host: b.example")},
        {route(by_header, tenant), route("path: /b")},
        {route(by_header + ", methods: [PUT]", tenant), all},
    }));
    INFO(first);
    CHECK(load_errors(file(first, second)).empty());
}

TEST_CASE("an explicit scope that two services share causes a warning") {
    const auto warns = [](const std::string& settings, const std::string& scope) {
        const auto config = load_valid(file(route("host: orders", "", scope), route("host: billing", settings, scope)));
        return oncegate::routing::shared_scope_warning(config.routes[0], config.routes[1]).has_value();
    };
    CHECK(warns("upstream: other", "scope: [caller]"));
    CHECK(!warns("upstream: other, id: a", "scope: [caller]"));
    CHECK(!warns("upstream: other", "scope: [host, caller]"));
    CHECK(!warns("upstream: other", "scope: [route, caller]"));
}

}  // namespace shared_scope_test
