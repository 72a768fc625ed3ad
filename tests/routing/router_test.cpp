// Tests the relations that a router computes, and compares its indexes with linear searches.

#include "routing/router.hpp"

#include <fmt/format.h>

#include "base/text/fold.hpp"
#include "config/support.hpp"
#include "routing/selection.hpp"

namespace router_test {

using namespace config_test;
using namespace oncegate;

namespace {

using Indexes = std::vector<std::size_t>;
using Texts = std::vector<std::string>;

std::string keyed(const std::string& path, const std::string& policy = "scope: [route]") {
    return fmt::format("match: {{ path: '{}' }}, idempotency: {{ {} }}", path, policy);
}

/// Loads routes named r0, r1 and so on. Each element contains the settings of a flow-style mapping.
Config with_routes(const Texts& routes) {
    std::string yaml =
        "server: { listeners: [{ bind: ':8080' }] }\nupstreams: { app: { servers: ['http://app'] } }\nroutes:\n";
    for (std::size_t i = 0; i < routes.size(); ++i)
        yaml += fmt::format("- {{ name: r{}, upstream: app, {} }}\n", i, routes[i]);
    return load_valid(yaml);
}

/// Returns every path of one to three of these segments.
Texts paths_of(const Texts& segments) {
    Texts paths;
    for (const auto& first : segments) {
        for (const auto& second : segments) {
            for (const auto& third : segments) paths.push_back(fmt::format("/{}/{}/{}", first, second, third));
            paths.push_back(fmt::format("/{}/{}", first, second));
        }
        paths.push_back(fmt::format("/{}", first));
    }
    return paths;
}

http::RequestHead keyed_post(const std::string& target) {
    http::RequestHead head;
    head.method = "POST";
    head.target = target;
    head.fields.add("Idempotency-Key", "k");
    return head;
}

}  // namespace

TEST_CASE("the route table finds the same routes in the same order as a linear search") {
    std::vector<http::RouteMatch> routes(1);
    for (const auto& text : paths_of({"a", "**", "{id}", "ab", "%24x", ""})) {
        if (const auto pattern = http::PathPattern::parse(text)) routes.emplace_back().path = *pattern;
    }
    REQUIRE(routes.size() > 100);
    const http::RouteTable table(routes);
    const http::Fields fields;
    auto paths = paths_of({"a", "A", "ab", "$x", "%24x", "{}", ""});
    paths.insert(paths.end(), {"", "*", "a/a", "/a/a/a/a"});
    for (const auto& path : paths) {
        CAPTURE(path);
        Indexes expected;
        for (std::size_t i = 0; i < routes.size(); ++i) {
            if (routes[i].matches("POST", "", path, fields)) expected.push_back(i);
        }
        Indexes found;
        const auto is_found = [&](std::size_t index) { return std::ranges::count(found, index) > 0; };
        while (const auto next = table.find("POST", "", path, fields, is_found)) found.push_back(*next);
        CHECK(found == expected);
    }
}

TEST_CASE("the candidates of a path are those of a linear search") {
    Texts routes;
    for (const auto& pattern : paths_of({"pay", "Payout.json", "out", "{id}"})) routes.push_back(keyed(pattern));
    const auto settings = with_routes(routes);
    const routing::Router router(settings);
    for (const auto& path : paths_of({"PAY", "papayout", "%6Fut", "ou", "..", ""})) {
        CAPTURE(path);
        const auto folded = base::fold(path);
        Indexes expected;
        for (std::size_t i = 0; i < routes.size(); ++i) {
            if (router.has_literals(settings.routes[i], folded)) expected.push_back(i);
        }
        CHECK(router.candidates(folded) == expected);
    }
}

TEST_CASE("variants are rejected among many routes") {
    Texts routes;
    for (int i = 0; i < 50; ++i) routes.push_back(keyed(fmt::format("/v1/r{}/{{id}}/pay", i)));
    routes.emplace_back("match: { path: /old/** }, rewrite: { prefix: /old, to: /v1/r17 }");
    routes.emplace_back("match: {}");
    const auto settings = with_routes(routes);
    const routing::Router router(settings);
    CHECK(router.candidates("/v1/payments").empty());
    CHECK(router.candidates("/v1/r17/7/pay") == Indexes{1, 17});
    CHECK(routing::select_route(router, keyed_post("/v1/r17/7/pay/")).route.value() == 17);
    CHECK_FALSE(routing::select_route(router, keyed_post("/old/7/refund")).bypass);
    for (const auto* path : {"/v1/R17/7/pay", "/v1/r17/7/pay.json", "/old/7/pay"}) {
        CAPTURE(path);
        const auto bypass = routing::select_route(router, keyed_post(path)).bypass;
        REQUIRE(bypass);
        CHECK(bypass->route == &settings.routes[17]);
    }
}

TEST_CASE("the shortcut for a final catch-all route gives the result of the full check") {
    const Texts firsts{keyed("/a/b"),
                       keyed("/a/{id}"),
                       keyed("/a/**"),
                       keyed("/a/b/"),
                       "match: { path: /a/b }",
                       "match: { path: /a/** }",
                       "match: { path: /a/b, exact: path }",
                       "match: { path: /a/b, host: a.example }",
                       "match: { path: /a/b, methods: [PUT] }",
                       "match: { path: /a/** }, rewrite: { prefix: /a, to: /b }"};
    const Texts lasts{keyed("/**"), keyed("/**", "scope: [route], key: { required: true }"),
                      "match: { path: /** }, authorize: { url: 'http://auth/check' }",
                      "match: { path: /**, host: b.example }, authorize: { url: 'http://auth/check' }"};
    const auto paths = paths_of({"a", "b", "B", "b.json", "", "..", "%62", "b;x", "i.php"});
    std::size_t rejected = 0;
    for (const auto& first : firsts) {
        for (const auto& last : lasts) {
            const auto settings = with_routes({first, last});
            const routing::Router router(settings);
            for (const auto& path : paths) {
                auto head = keyed_post(path);
                head.fields.add("Host", "a.example");
                const bool is_rejected = routing::select_route(router, head).bypass.has_value();
                // This header disables the shortcut. Its empty value adds no reading.
                head.fields.add("SCRIPT_NAME", "");
                if (is_rejected != routing::select_route(router, head).bypass.has_value()) FAIL(first << last << path);
                rejected += is_rejected ? 1 : 0;
            }
        }
    }
    CHECK(rejected > 0);
}

TEST_CASE("routes have the same policy only if their settings and records are equal") {
    const auto is_same = [](const std::string& first, const std::string& second, const std::string& id = "r1") {
        const auto settings = with_routes({keyed("/a", first), keyed("/b", second) + ", id: " + id});
        return routing::Router(settings).has_same_policy(settings.routes[0], settings.routes[1]);
    };
    CHECK(is_same("ttl: 1h", "ttl: 60m"));
    CHECK_FALSE(is_same("ttl: 1h", "ttl: 2h"));
    CHECK(is_same("scope: [route]", "scope: [route]", "r0"));
    CHECK_FALSE(is_same("scope: [route]", "scope: [route]"));
    CHECK_FALSE(is_same("scope: [route, path]", "scope: [route, path]", "r0"));
    CHECK_FALSE(is_same("scope: [route, method]", "scope: [route, method]", "r0"));
}

TEST_CASE("the router recognizes the key sources of all routes") {
    const auto settings = with_routes({keyed("/a"), keyed("/b", "scope: [route], key: { from: 'query:token' }")});
    const routing::Router router(settings);
    auto head = keyed_post("/other");
    CHECK(router.has_key_of_any_route(head));
    head.fields = http::Fields();
    CHECK_FALSE(router.has_key_of_any_route(head));
    head.target = "/other?token=k";
    CHECK(router.has_key_of_any_route(head));
}

}  // namespace router_test
