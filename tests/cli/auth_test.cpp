// Tests loading and explaining valid `authorize`, `jwt` and `cors` blocks.

#include "cli/commands.hpp"
#include "config/support.hpp"
#include "routing/explain.hpp"

namespace load_auth_test {

using namespace config_test;
using namespace oncegate;

namespace {

std::string with_routes(const std::string& upstreams, const std::string& routes) {
    return "server: { listeners: [{ bind: 127.0.0.1:8080 }] }\nupstreams:\n" + upstreams + "routes:\n" + routes;
}

std::string route(const std::string& name, const std::string& authorize) {
    return "  - { name: " + name + ", match: { path: /" + name + " }, upstream: app, authorize: " + authorize + " }\n";
}

const std::string app = "  app: { servers: [http://127.0.0.1:9000] }\n";

}  // namespace

TEST_CASE("routes whose authorize.url has the same origin share one upstream") {
    const auto config = load_valid(with_routes(app, route("a", "{ url: 'http://auth.internal:9100/one?x=1' }") +
                                                        route("b", "{ url: 'http://auth.internal:9100' }") +
                                                        route("c", "{ url: 'https://auth.internal', headers: [] }")));
    REQUIRE(config.upstreams.size() == 3);
    CHECK(config.upstreams[1].name == "authorize http://auth.internal:9100");
    CHECK(config.upstreams[2].name == "authorize https://auth.internal");
    CHECK(config.upstreams[2].servers.front().is_https());
    CHECK(config.upstreams[2].tls.verify);
    CHECK(config.routes[0].authorize->upstream == 1);
    CHECK(config.routes[0].authorize->target == "/one?x=1");
    CHECK(config.routes[0].authorize->all_headers);
    CHECK(config.routes[1].authorize->upstream == 1);
    CHECK(config.routes[1].authorize->target == "/");
    CHECK_FALSE(config.routes[2].authorize->all_headers);
}

TEST_CASE("authorize reuses a matching single-server upstream without changing its settings") {
    const auto config = load_valid(with_routes(
        app + "  auth: { servers: [https://auth.internal], tls: { verify: false }, timeouts: { connect: 9s } }\n" +
            "  many: { servers: [http://auth.internal:1, http://auth.internal:2] }\n",
        route("a", "{ url: 'https://auth.internal/check' }") + route("b", "{ url: 'http://auth.internal:1/check' }")));
    REQUIRE(config.upstreams.size() == 4);
    CHECK(config.routes[0].authorize->upstream == 1);
    CHECK(config.upstreams[1].timeouts.connect == std::chrono::seconds(9));
    CHECK(config.routes[1].authorize->upstream == 3);
}

TEST_CASE("an upstream that is created for authorize.url gets a unique name") {
    const auto config = load_valid(with_routes(
        app + "  \"authorize http://auth.internal\": { servers: [http://127.0.0.1:1, http://127.0.0.1:2] }\n",
        route("a", "{ url: 'http://auth.internal/' }")));
    REQUIRE(config.upstreams.size() == 3);
    CHECK(config.upstreams[2].name == "authorize http://auth.internal'");
}

TEST_CASE("the explain command shows the authorize and jwt settings") {
    const auto config = load_valid(
        "server: { listeners: [{ bind: 127.0.0.1:8080 }] }\n"
        "upstreams: { app: { servers: [http://127.0.0.1:9000] } }\n"
        "routes:\n"
        "  - name: pay\n"
        "    match: { path: /** }\n"
        "    upstream: app\n"
        "    authorize: { url: 'http://auth.internal/check', forward: [X-User] }\n"
        "    jwt: { keys: /dev/null, audience: pay, algorithms: [ES256, RS256] }\n"
        "    idempotency: { scope: [route, 'jwt:sub', 'auth:X-Tenant'], key: { syntax: any } }\n");
    const auto head =
        oncegate::cli::make_explain_request("POST", "/", {"Idempotency-Key: k", "Authorization: Bearer a"});
    REQUIRE(head.has_value());
    const auto text = routing::explain(config, *head);
    CAPTURE(text);
    const auto has = [&](const std::string& lines) { return text.find(lines) != std::string::npos; };
    CHECK(
        has("authorize:\n"
            "  url         http://auth.internal/check\n"
            "  headers     all request headers\n"
            "  forward     [X-User]\n"
            "jwt:\n"
            "  keys        [/dev/null]\n"
            "  issuer      any issuer\n"
            "  audience    [pay]\n"
            "  algorithms  [ES256, RS256]\n"
            "  header      Authorization\n"));
    CHECK(
        has("  jwt:sub        the value of the claim (explain does not verify the token)\n"
            "  auth:X-Tenant  the value returned by the authorization service\n"));

    const auto without_token = oncegate::cli::make_explain_request("POST", "/", {"Idempotency-Key: k"});
    REQUIRE(without_token.has_value());
    CHECK(routing::explain(config, *without_token)
              .find("rejected (400 principal-missing): the request is missing jwt:sub") != std::string::npos);
}

TEST_CASE("the explain command reports that the proxy handles a CORS preflight") {
    const auto config = load_valid(
        "server: { listeners: [{ bind: 127.0.0.1:8080 }] }\n"
        "upstreams: { app: { servers: [http://127.0.0.1:9000] } }\n"
        "routes:\n"
        "  - name: pay\n"
        "    match: { methods: [POST], path: /pay }\n"
        "    upstream: app\n"
        "    cors: { allow_origins: ['https://shop.example'] }\n"
        "  - { name: rest, match: { path: /** }, upstream: app }\n");
    const std::string origin = "Origin: https://shop.example";
    const auto preflight =
        oncegate::cli::make_explain_request("OPTIONS", "/pay", {origin, "Access-Control-Request-Method: POST"});
    REQUIRE(preflight.has_value());
    const auto text = routing::explain(config, *preflight);
    CHECK(text.find("route: pay") != std::string::npos);
    CHECK(text.find("preflight: handled by the proxy") != std::string::npos);
    const auto other = oncegate::cli::make_explain_request("OPTIONS", "/pay", {origin});
    REQUIRE(other.has_value());
    CHECK(routing::explain(config, *other).find("route: rest") != std::string::npos);
}

TEST_CASE("JWT keys are fetched only over HTTPS or from a loopback address") {
    const auto with_jwt = [](const std::string& jwt) {
        return with_routes(
            "  app: { servers: ['http://127.0.0.1:9000'] }\n",
            "  - { name: a, match: { path: /a }, upstream: app, idempotency: { scope: ['jwt:sub'] }, jwt: { " + jwt +
                " } }\n");
    };
    for (const std::string key : {"keys: ", "issuer: "}) {
        for (const auto* url :
             {"'https://a.example/b'", "'http://127.0.0.2:1'", "'http://[::1]'", "'http://localhost'"})
            load_valid(with_jwt(key + url));
        for (const auto* url : {"'http://10.0.0.1'", "'http://127.0.0.1.example'", "'http://localhost.example'"})
            CHECK(load_errors(with_jwt(key + url)).find("must use https") != std::string::npos);
    }
    CHECK(load_errors(with_jwt("issuer: me")).find("must be a URL") != std::string::npos);
    CHECK(load_errors(with_jwt("issuer: ['https://a', 'https://b']")).find("must include jwt:iss") !=
          std::string::npos);
}

TEST_CASE("the values that verify a caller are checked and explained") {
    const auto with = [](const std::string& settings) {
        return with_routes("  app: { servers: ['http://127.0.0.1:9000'] }\n",
                           "  - { name: a, match: { path: /** }, upstream: app, " + settings + " }\n");
    };
    const auto forward = [](const std::string& value) {
        return "authorize: { url: 'http://127.0.0.1:1/', forward: " + value + " }, ";
    };
    const auto identity = [](const std::string& value) {
        return "idempotency: { credentials: { identity: " + value + " } }";
    };
    const auto label = [](const std::string& source) {
        return "idempotency: { record: { labels: { user: '" + source + "' } } }";
    };
    const std::string plain = "idempotency: {}";
    const std::string lookup = "{ get: /user, id: ['json:/tenant', 'json:/id'] }";
    const std::string jwt = "jwt: { issuer: ['https://a', 'https://b'] }, ";
    const std::vector<std::pair<std::string, std::string>> invalid{
        {forward("{ X-User: sub }") + plain, "use json:/POINTER or header:NAME"},
        {forward("{ X-User: 'json:sub' }") + plain, "requires a valid JSON pointer"},
        {forward("{ X-User: [a] }") + plain, "X-User"},
        {forward("{ 'X User': 'json:/sub' }") + plain, "is not a valid header name"},
        {forward("{ X-User: 'json:/a', x-user: 'json:/b' }") + plain, "is already in this mapping"},
        {forward("{ Content-Length: 'json:/a' }") + plain, "cannot be forwarded"},
        {forward("{ Idempotency-Key: 'json:/a' }") + plain, "contains the idempotency key"},
        {identity("'auth:X-User'"), "a list of verified values"},
        {identity("[]"), "at least one part"},
        {identity("{ get: 'http://app/user', id: 'json:/id' }"), "must be a path on the route's upstream"},
        {identity("{ get: /user, id: id }"), "such as json:/id"},
        {identity("{ get: /user, id: [] }"), "at least one value"},
        {identity("{ get: /user }"), "required"},
        {"headers: { request: { set: { authorization: x } } }, " + identity(lookup), "replaces or removes"},
        {"headers: { request: { remove: [Authorization] } }, " + identity(lookup), "replaces or removes"},
        {forward("[Authorization]") + identity(lookup), "authorize.forward of route"},
        {"idempotency: { scope: [route], credentials: { ignore: ['header:Authorization'], identity: " + lookup + " } }",
         "ignores Authorization"},
        {identity("['header:X-User']"), "unknown value"},
        {identity("['auth:X-User']"), "requires an authorization service"},
        {identity("['jwt:sub']"), "requires token verification"},
        {jwt + identity("['jwt:sub']"), "must include jwt:iss"},
        {jwt + identity("['jwt:iss']"), "must identify the user"},
        {jwt + identity("['jwt:iss', 'jwt:jti']"), "changes with every token"},
        {label("auth:X-User"), "requires an authorization service"},
        {forward("[]") + label("auth:"), "requires a valid header name"},
        {forward("[]") + label("auth:X-Access-Token"), "may contain a credential"},
    };
    for (const auto& [settings, message] : invalid) {
        const auto errors = load_errors(with(settings));
        CAPTURE(settings, errors);
        CHECK(errors.find(message) != std::string::npos);
    }
    load_valid(with(jwt + identity("['jwt:iss', 'jwt:sub']")));
    load_valid(with(identity(lookup)));

    const auto config = load_valid(with(forward("{ X-User: 'json:/sub' }") + identity("['auth:X-User']")));
    const auto head =
        oncegate::cli::make_explain_request("POST", "/", {"Idempotency-Key: k", "Authorization: Bearer a"});
    const auto text = routing::explain(config, head.value());
    CAPTURE(text);
    for (const auto* line : {"{X-User: json:/sub}\n", "[auth:X-User]", "a retry with the same auth:X-User may have"})
        CHECK(text.find(line) != std::string::npos);
}

}  // namespace load_auth_test
