// Tests the settings for protocols, listeners, header matching, path rewriting and per-route limits.

#include "cli/commands.hpp"
#include "codec/http2/client_connection.hpp"
#include "config/support.hpp"
#include "routing/explain.hpp"
#include "routing/selection.hpp"
#include "routing/warnings.hpp"

namespace gateway_test {

using namespace config_test;
using namespace oncegate;
using namespace std::chrono_literals;

namespace {

const std::string keyed = ", idempotency: { scope: [route] }";
const std::string authorized = ", authorize: { url: 'http://127.0.0.1:9100/' }";
const std::string pay = "match: { path: /pay }";
const std::string canary = "match: { path: /pay, headers: { X-Canary: 'on' } }";

/// Loads routes named r0, r1 and so on. Each argument contains the settings of a flow-style mapping.
Config load_routes(const std::vector<std::string>& routes, const std::string& upstream = "",
                   const std::string& server = "listeners: [{ bind: ':8080' }]") {
    auto yaml =
        "server: { " + server + " }\nupstreams: { app: { servers: ['http://app']" + upstream + " } }\nroutes:\n";
    for (std::size_t i = 0; i < routes.size(); ++i)
        yaml += "- { name: r" + std::to_string(i) + ", upstream: app, " + routes[i] + " }\n";
    return load_valid(yaml);
}

http::RequestHead make_head(const std::string& method, const std::string& url, const std::vector<std::string>& lines) {
    return cli::make_explain_request(method, url, lines).value();
}

/// Returns the name of the route for a keyed POST, or "rejected".
std::string route_for(const Config& settings, const std::string& url, std::vector<std::string> lines = {}) {
    lines.emplace_back("Idempotency-Key: \"k\"");
    const auto head = make_head("POST", url, lines);
    const routing::Router router(settings);
    const auto [index, bypass] = routing::select_route(router, head);
    return bypass ? "rejected" : settings.routes[index.value()].name;
}

bool warns_once(const Config& settings, const std::string& text) {
    const auto messages = routing::warnings(settings);
    for (const auto& message : messages) UNSCOPED_INFO(message);
    return messages.size() == 1 && messages[0].find(text) != std::string::npos;
}

}  // namespace

TEST_CASE("listener, upstream and route settings of a gateway are loaded and explained") {
    const auto settings = load_routes(
        {"match: { path: /a/**, headers: { X-V: 2 } }, rewrite: { prefix: /a/, to: /v1 }, "
         "timeouts: { response: 2m, body_idle: 1h }, limits: { request_body: 0 }"},
        ", protocol: http2, max_keyed_streams: 4",
        "trusted_proxies: [unix], listeners: [{ bind: 'unix:/run/a', socket_mode: 0604, protocols: [http2] }, "
        "{ bind: ':80', https_redirect: true, protocols: [http1] }, { bind: ':81', https_redirect: 8443 }]");
    const auto& listeners = settings.server.listeners;
    CHECK(listeners[0].unix_path() == "/run/a");
    CHECK(listeners[0].socket_mode == 0604);
    CHECK(listeners[1].https_redirect == 443);
    CHECK(listeners[2].https_redirect == 8443);
    CHECK(settings.server.trust_unix_peers);
    CHECK(settings.routes[0].response_timeout == 2min);
    CHECK(routing::warnings(settings).empty());
    const auto text = routing::explain(settings, make_head("GET", "/a/b?c", {"x-v: 2"}));
    for (const auto* part : {"unix:/run/a (http2 only), :80 (http1 only, redirects to HTTPS)", "  X-V: 2\n",
                             "  /v1/b?c\n", "{ response: 2m, body_idle: 1h }", "{ request_body: 0",
                             "  protocol           http2\n  max_keyed_streams  4\n"}) {
        CAPTURE(text, part);
        CHECK(text.find(part) != std::string::npos);
    }
}

TEST_CASE("check warns about protocol and listener settings that cannot work") {
    CHECK(warns_once(load_routes({pay + ", upgrade: true"}, ", protocol: http2"), "upgrade does not work"));
    CHECK(warns_once(load_routes({pay + ", upgrade: true"}, "", "listeners: [{ bind: ':80', protocols: [http2] }]"),
                     "no listener has http1"));
    CHECK(warns_once(load_routes({pay}, ", protocol: http2, handoff: fresh"), "handoff has no effect"));
    CHECK(warns_once(load_routes({pay}, "", "listeners: [{ bind: ':80', https_redirect: true }]"), "every listener"));
    CHECK(warns_once(load_routes({pay}, ", protocol: auto"), "always selects HTTP/1.1"));
    CHECK(warns_once(load_routes({pay}, ", max_keyed_streams: 1"), "max_keyed_streams has no effect"));
    CHECK(warns_once(
        load_routes({pay + ", idempotency: { scope: [client_ip] }"}, "", "listeners: [{ bind: 'unix:/run/a' }]"),
        "have no address"));
}

TEST_CASE("check warns about a gRPC route if no listener accepts HTTP/2") {
    const std::string call = "match: { path: /a.B/C }, idempotency: { preset: grpc, scope: [route] }";
    const std::string http1 = "listeners: [{ bind: ':80', protocols: [http1] }";
    CHECK(warns_once(load_routes({call}, ", protocol: http2", http1 + "]"), "no listener has http2"));
    CHECK(routing::warnings(load_routes({call}, ", protocol: http2", http1 + ", { bind: ':81' }]")).empty());
    CHECK(routing::warnings(load_routes({pay + keyed}, ", protocol: http2", http1 + "]")).empty());
}

TEST_CASE("check warns if the directory of a unix socket does not exist") {
    const auto listen = [](const std::string& path) {
        return load_routes({pay}, "", "listeners: [{ bind: 'unix:" + path + "' }]");
    };
    CHECK(warns_once(listen("/dev/missing/a.sock"), "the directory /dev/missing does not exist"));
    CHECK(warns_once(listen("/dev/null/a.sock"), "the directory /dev/null does not exist"));
    CHECK(routing::warnings(listen("/dev/a.sock")).empty());
}

TEST_CASE("max_keyed_streams cannot exceed the number of streams on a connection") {
    const auto errors = [](std::size_t streams) {
        return load_errors("upstreams: { app: { max_keyed_streams: " + std::to_string(streams) + " } }");
    };
    CHECK(errors(codec::http2::max_client_streams).find("max_keyed_streams") == std::string::npos);
    CHECK(errors(codec::http2::max_client_streams + 1).find("must be between 1 and 100, not 101") != std::string::npos);
}

TEST_CASE("check warns if a header selects other records or skips a protection") {
    CHECK(warns_once(load_routes({canary + keyed, pay + keyed}), "give both routes the same id"));
    CHECK(warns_once(load_routes({canary, pay + keyed}), "uses route 'r0', which skips the idempotency policy"));
    CHECK(warns_once(load_routes({canary + keyed, "match: {}"}), "uses route 'r1', which skips the idempotency"));
    CHECK(warns_once(load_routes({canary, pay + authorized}), "skips authorize"));
    CHECK(routing::warnings(load_routes({canary + keyed + ", id: r1", pay + keyed, "match: {}"})).empty());
    CHECK(routing::warnings(load_routes({canary, "match: { path: /other }" + keyed})).empty());
}

TEST_CASE("check warns if a rewritten path reaches a protected path of the upstream") {
    const std::string payments = "match: { path: /b/pay }, rewrite: { prefix: /b }";
    const std::string rest = "match: { path: /b/** }, rewrite: { prefix: /b }";
    CHECK(warns_once(load_routes({payments + keyed, "match: {}"}), "POST /pay also reaches the upstream's /pay"));
    CHECK(warns_once(load_routes({rest, pay + authorized}), "/b/pay also reaches the upstream's /pay"));
    CHECK(routing::warnings(load_routes({payments + keyed, rest})).empty());
    CHECK(routing::warnings(load_routes({payments + keyed + ", id: r1", pay + keyed, "match: {}"})).empty());
}

TEST_CASE("check says whether a request for the rewritten path is rejected or forwarded") {
    const auto load = [](const std::string& exact, const std::string& policy, const std::string& second) {
        return load_routes({"match: { path: /hooks/x, exact: " + exact + " }, rewrite: { prefix: /hooks/x }" + policy,
                            second, "match: {}"});
    };
    const std::string policy = GENERATE(as<std::string>(), authorized, ", idempotency: { preset: lenient }");
    const std::string unrelated = "match: { path: /hooks/other/a }, rewrite: { prefix: /hooks, to: /v2 }";
    const auto lenient = load("false", policy, unrelated);
    CHECK(warns_once(lenient, "so such requests receive 400"));
    CHECK(route_for(lenient, "/") == "rejected");
    const auto exact = load("true", policy, unrelated);
    CHECK(warns_once(exact, "such requests are forwarded without that protection"));
    CHECK(route_for(exact, "/") == "r2");
    CHECK(routing::warnings(load("true", policy, "match: { path: / }" + policy)).empty());
}

TEST_CASE("check warns if an outcome probe can miss an executed request") {
    const std::string ask =
        ", idempotency: { scope: [route], unknown_outcome: ask, ask: { get: '/pay/v1/{key}', post: /pay } }";
    const std::string pay_all = "match: { path: /pay/** }";
    CHECK(warns_once(load_routes({pay_all + ask + ", timeouts: { response: 61s }"}), "raise ask.not_done_after"));
    CHECK(warns_once(load_routes({pay_all + ask + ", rewrite: { prefix: /pay, to: /pay/v1 }"}), "/pay/v1/v1/{key}"));
    CHECK(warns_once(load_routes({pay_all + ask}, ", timeouts: { response: 61s }"), "raise ask.not_done_after"));
    CHECK(routing::warnings(load_routes({pay_all + ask + ", timeouts: { response: 60s }"})).empty());
    const std::string unique_index =
        ", idempotency: { scope: [route], unknown_outcome: ask, ask: { get: '/pay?id={key}', post: /pay, "
        "result: /*/id, release_if_empty: true, not_done_after: 5s } }";
    CHECK(routing::warnings(load_routes({pay_all + unique_index})).empty());
}

TEST_CASE("check warns if no route would send the outcome probe as it sends a client's GET") {
    const auto ask = pay + ", idempotency: { scope: [route], unknown_outcome: ask, ask: { get: '/status/{key}' } }";
    CHECK(warns_once(load_routes({ask}), "no probe is sent"));
    const std::string edit =
        GENERATE(", host: upstream", ", forwarding_headers: false", ", headers: { request: { set: { X-Token: a } } }",
                 ", headers: { request: { remove: [X-Shop] } }");
    const std::string lookup = "match: { methods: [GET] }";
    CHECK(warns_once(load_routes({ask + edit, lookup}), "no probe is sent"));
    CHECK(warns_once(load_routes({ask, lookup + edit}), "no probe is sent"));
    CHECK(routing::warnings(load_routes({ask + edit, lookup + edit})).empty());
}

TEST_CASE("a variant of a matched header cannot bypass a policy") {
    const auto settings = load_routes({canary + keyed, "match: {}"});
    CHECK(route_for(settings, "/pay", {"x-canary: on"}) == "r0");
    CHECK(route_for(settings, "/pay") == "r1");
    CHECK(route_for(settings, "/pay/", {"X-Canary: off"}) == "r1");
    CHECK(route_for(settings, "/pay/", {"X-Canary: on"}) == "r0");
    CHECK(route_for(settings, "/pay/", {"X-Canary: ON"}) == "rejected");
    CHECK(route_for(settings, "/Pay", {"X-Canary: on"}) == "rejected");
    CHECK(route_for(settings, "/pay", {"X-Canary: ON"}) == "rejected");
    CHECK(route_for(settings, "/pay", {"X_Canary: on"}) == "rejected");
    CHECK(route_for(settings, "/pay", {"X-Canary: off, on"}) == "rejected");
    CHECK(route_for(settings, "/pay", {"X-Canary: on", "X-Canary: on"}) == "rejected");
    CHECK(route_for(settings, "/pay", {"X-Canary: on", "Connection: x-canary"}) == "rejected");
}

TEST_CASE("a path that starts with an authority cannot skip a protection") {
    const auto settings = load_routes({pay + (GENERATE(true, false) ? keyed : authorized), "match: {}"});
    for (const auto* path : {"//x/pay", "/\\x/pay", "///u:p@x:1/a/%2e%2e/PAY/", "//x\\y/pay", "/.//x/pay;a"})
        CHECK(route_for(settings, path) == "rejected");
    for (const auto* path : {"/x/pay", "/a//x/pay", "//x/y/pay", "//x"}) CHECK(route_for(settings, path) == "r1");
}

TEST_CASE("a path with too many readings is rejected only if it could skip a protection") {
    std::string path = "/";
    for (int i = 0; i < 200; ++i) path += "/a%2F..;b\\%2e/%20/";
    const auto settings = load_routes({pay + authorized, "match: {}"});
    CHECK(route_for(settings, path + "P%41y") == "rejected");
    CHECK(route_for(settings, path) == "r1");
    CHECK(route_for(load_routes({"match: { path: /admin }" + authorized, "match: {}"}), "/%4admin",
                    {"SCRIPT_NAME: /%4"}) == "rejected");
    CHECK(route_for(load_routes({"match: { methods: [POST] }" + keyed, "match: {}"}), path) == "r0");
}

TEST_CASE("a body is searched for a method override only if that could skip a protection") {
    const auto needs_form = [](const std::string& route, const std::vector<std::string>& lines, bool is_streamed) {
        const auto settings = load_routes({route, "match: {}"});
        const auto head = make_head("POST", "/a", lines);
        const routing::Router router(settings);
        bool needed = false;
        CHECK_FALSE(routing::find_bypass(router, *router.table().find(head), head, {false, is_streamed}, &needed));
        return needed;
    };
    const std::string deletes = "match: { methods: [DELETE] }";
    const std::string form = "Content-Type: multipart/form-data";
    CHECK(needs_form(deletes + keyed, {form}, true));
    CHECK(needs_form(deletes + keyed, {}, false));
    CHECK(needs_form(deletes + authorized, {}, true));
    CHECK_FALSE(needs_form(deletes + keyed, {}, true));
    CHECK_FALSE(needs_form("match: { methods: [POST, DELETE] }" + keyed, {form}, true));
}

TEST_CASE("a route with the same records does not replace a stricter policy") {
    const std::string retrying = ", id: r0, idempotency: { scope: [route], unknown_outcome: retry }";
    CHECK(route_for(load_routes({pay + keyed, "match: {}" + retrying}), "/PAY") == "rejected");
    CHECK(route_for(load_routes({pay + keyed, "match: {}, id: r0" + keyed}), "/PAY") == "r1");
}

TEST_CASE("another host cannot skip authorization unless the hosts are separate") {
    const std::string admin = "match: { host: a, path: /admin/** }" + authorized;
    const std::string weaker = ", authorize: { url: 'http://127.0.0.1:9100/weaker' }";
    for (const auto& other : {std::string("match: {}"), "match: { host: b }" + keyed, "match: { host: b }" + weaker}) {
        const auto settings = load_routes({admin, other});
        CHECK(route_for(settings, "http://b/admin/x") == "rejected");
        CHECK(route_for(settings, "http://b/x") == "r1");
        CHECK(routing::warnings(settings).at(0).find("skips authorize, so such requests receive") != std::string::npos);
    }
    const auto tenants = load_routes({admin, "match: { host: b, path: /admin/x }" + weaker});
    CHECK(route_for(tenants, "http://b/admin/x") == "r1");
    CHECK(routing::warnings(tenants).at(0).find("replaces authorize with its own") != std::string::npos);

    const auto exception = load_routes({"match: { host: b, path: /health }", "match: {}" + authorized});
    CHECK(route_for(exception, "http://b/health") == "r0");
    CHECK(routing::warnings(exception).empty());
    CHECK(route_for(load_routes({"match: { host: b }", pay + authorized}), "http://b/pay") == "rejected");
}

TEST_CASE("a route for an exact path does not hide the variants of that path from a later route") {
    const auto settings =
        load_routes({"match: { path: /pay, exact: path }", "match: { path: /pay/** }" + authorized, "match: {}"});
    CHECK(route_for(settings, "http://a/pay") == "r0");
    CHECK(route_for(settings, "http://a/pay/1") == "r1");
    for (const auto* variant : {"http://a/Pay", "http://a/pay.json", "http://a/pay;a"})
        CHECK(route_for(settings, variant) == "rejected");
}

TEST_CASE("an upstream that distinguishes hosts must not receive the protected host through another route") {
    const std::string exact = "match: { host: a, path: /pay, exact: host }" + authorized;
    const auto settings = load_routes({exact, "match: {}"});
    CHECK(routing::warnings(settings).empty());
    CHECK(route_for(settings, "http://b/pay") == "r1");
    CHECK(route_for(settings, "http://%61/pay") == "rejected");
    CHECK(route_for(settings, "http://b//u@A:1/pay") == "rejected");
    CHECK(route_for(settings, "http://b/pay", {"Forwarded: for=x;host=\"a:80\""}) == "rejected");
    CHECK(route_for(load_routes({exact, "match: {}, host: a"}), "http://b/pay") == "rejected");
    CHECK(route_for(load_routes({exact + ", host: c", "match: {}"}), "http://c/pay") == "rejected");
}

TEST_CASE("hosts are separate if their upstreams have no server in common") {
    const auto route = [](const std::string& server) {
        const auto upstreams = " }, other: { servers: ['" + server + "'] }, first: { servers: ['http://127.0.0.1:81']";
        auto settings = load_routes({"match: { host: a }" + authorized, "match: {}"}, upstreams);
        settings.routes[0].upstream = 2;
        settings.routes[1].upstream = 1;
        return route_for(settings, "http://b/pay");
    };
    CHECK(route("http://127.0.0.1:82") == "r1");
    CHECK(route("http://10.0.0.1:81") == "r1");
    CHECK(route("http://LOCALHOST:81") == "rejected");
}

TEST_CASE("a rewritten prefix cannot skip a protection") {
    const auto settings = load_routes({"match: { path: /b/pay }, rewrite: { prefix: /b, to: /v1 }" + authorized,
                                       "match: { path: /old/** }, rewrite: { prefix: /old }", "match: {}"});
    for (const auto* path : {"/v1/pay", "/V1/pay/", "//x/v1/pay", "/old/v1/pay", "/old/v1/%70ay.json"})
        CHECK(route_for(settings, path) == "rejected");
    CHECK(route_for(settings, "/old/b/pay") == "r1");
    CHECK(route_for(settings, "/v1/other") == "r2");
}

TEST_CASE("check warns if a more general route hides a part of a protected route") {
    CHECK(warns_once(load_routes({"match: { methods: [POST] }" + keyed, pay + authorized}), "earlier route 'r0'"));
    CHECK(routing::warnings(load_routes({"match: { methods: [POST], path: /pay }", pay + authorized})).empty());
}

TEST_CASE("check warns about a spelling or HEAD request that skips authorization") {
    CHECK(warns_once(load_routes({pay + authorized, "match: { path: /Pay/ }"}), "treat /Pay/ like /pay"));
    CHECK(warns_once(load_routes({"match: { path: /pay, methods: [GET] }" + authorized, "match: {}"}), "add HEAD"));
    CHECK(routing::warnings(load_routes({"match: { path: /pay, methods: [GET, HEAD] }" + authorized, "match: {}"}))
              .empty());
}

TEST_CASE("a preflight selects a route by the names of its headers") {
    const std::string cors = ", cors: { allow_origins: ['*'] }";
    const auto settings = load_routes({canary + cors, pay + cors});
    const auto route = [&](const std::string& names) {
        const auto head = make_head("OPTIONS", "/pay",
                                    {"Origin: https://a.example", "Access-Control-Request-Method: POST",
                                     "Access-Control-Request-Headers: " + names});
        return routing::preflight_route(routing::Router(settings), head);
    };
    CHECK(route("content-type,x-canary") == 0U);
    CHECK(route("content-type") == 1U);
}

}  // namespace gateway_test
