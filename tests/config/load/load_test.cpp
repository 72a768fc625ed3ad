// Tests loading of all settings other than policies, including secrets stored in separate files.

#include "config/support.hpp"

#include <unistd.h>

#include "support/temporary_directory.hpp"

namespace load_load_test {

using namespace config_test;
using namespace std::chrono_literals;
namespace base = oncegate::base;
namespace config = oncegate::config;
using oncegate::test::TemporaryDirectory;

namespace {

const std::string upstream_and_route =
    "upstreams: { payments: { servers: [http://127.0.0.1:9000] } }\n"
    "routes: [{ name: one, match: { path: /** }, upstream: payments }]\n";
const std::string listener = "server: { listeners: [{ bind: 127.0.0.1:8080 }] }\n";

}  // namespace

TEST_CASE("server, store and log settings are loaded") {
    const auto loaded_config = load_valid(
        "server:\n"
        "  listeners: [{ bind: 127.0.0.1:8080 }, { bind: '[::1]:8081' }]\n"
        "  threads: 3\n"
        "  limits: { request_head: 32KiB, request_body: 0, memory: 64MiB, connections: 5, in_flight: 6 }\n"
        "  timeouts: { head: 1s, body_idle: 2s, keep_alive: 3s, drain: 0s }\n"
        "store: { url: 'postgres://u@h/db', schema: other, connections: 4, timeout: 500ms, required: true, migrate: "
        "never }\n"
        "log: { level: debug, format: text, keys: plain }\n" +
        upstream_and_route);
    REQUIRE(loaded_config.server.listeners.size() == 2);
    CHECK(loaded_config.server.listeners[1].bind == "[::1]:8081");
    CHECK(loaded_config.server.threads == 3);
    CHECK(loaded_config.server.limits.request_head == 32U << 10);
    CHECK(loaded_config.server.limits.request_body == 0);
    CHECK(loaded_config.server.limits.memory == 64U << 20);
    CHECK(loaded_config.server.limits.connections == 5);
    CHECK(loaded_config.server.limits.in_flight == 6);
    CHECK(loaded_config.server.timeouts.head == 1s);
    CHECK(loaded_config.server.timeouts.body_idle == 2s);
    CHECK(loaded_config.server.timeouts.drain == 0s);
    CHECK(loaded_config.store.url == "postgres://u@h/db");
    CHECK(loaded_config.store.schema == "other");
    CHECK(loaded_config.store.connections == 4);
    CHECK(loaded_config.store.timeout == 500ms);
    CHECK(loaded_config.store.required);
    CHECK_FALSE(loaded_config.store.migrate);
    CHECK(loaded_config.log.level == config::Log::Level::debug);
    CHECK(loaded_config.log.format == config::Log::Format::text);
    CHECK(loaded_config.log.keys == config::Log::Keys::plain);
}

TEST_CASE("upstream server URLs are parsed into host, port and authority") {
    const auto loaded_config =
        load_valid(listener +
                   "upstreams:\n"
                   "  payments:\n"
                   "    servers: [http://127.0.0.1:9000, 'http://[::1]:9001/', http://payments.internal]\n"
                   "    timeouts: { connect: 1s, response: 2s, idle: 3s }\n"
                   "    pool: { max_connections: 7 }\n"
                   "routes: [{ name: one, match: { host: API.Example.com, path: '/a/{id}' }, upstream: payments }]\n");
    const auto& upstream = loaded_config.upstreams.at(0);
    REQUIRE(upstream.servers.size() == 3);
    CHECK(upstream.servers[0].host == "127.0.0.1");
    CHECK(upstream.servers[0].port == 9000);
    CHECK(upstream.servers[0].authority == "127.0.0.1:9000");
    CHECK(upstream.servers[1].host == "::1");
    CHECK(upstream.servers[1].authority == "[::1]:9001");
    CHECK(upstream.servers[2].port == 80);
    CHECK(upstream.servers[2].authority == "payments.internal");
    CHECK(upstream.timeouts.response == 2s);
    CHECK(upstream.max_connections == 7);
    CHECK(loaded_config.routes.at(0).match.host == "api.example.com");
    REQUIRE(loaded_config.routes.at(0).match.path);
    CHECK(loaded_config.routes.at(0).match.path->text() == "/a/{id}");
    CHECK_FALSE(loaded_config.routes.at(0).policy);
}

TEST_CASE("upstream TLS, unix socket, ejection and health settings are loaded") {
    const TemporaryDirectory directory;
    const auto pem = directory.write("some.txt", "x");
    const auto loaded_config =
        load_valid(listener +
                   "upstreams:\n"
                   "  payments:\n"
                   "    servers: [https://a.example, 'https://[::1]:8443', unix:/run/app.sock]\n"
                   "    health: { path: /up, interval: 1s }\n"
                   "    ejection: { failures: 6 }\n"
                   "    tls: { ca: '" +
                   pem + "', server_name: b.example, certificate: '" + pem + "', private_key: '" + pem +
                   "' }\n"
                   "  plain: { servers: [http://a.example] }\n"
                   "routes: [{ name: one, match: { path: /** }, upstream: payments }]\n");
    using Scheme = base::Endpoint::Scheme;
    const auto& upstream = loaded_config.upstreams.at(0);
    REQUIRE(upstream.servers.size() == 3);
    CHECK(upstream.servers[0] == base::Endpoint{"a.example", 443, "a.example", Scheme::https, ""});
    CHECK(upstream.servers[1] == base::Endpoint{"::1", 8443, "[::1]:8443", Scheme::https, ""});
    CHECK(upstream.servers[2].unix_path == "/run/app.sock");
    CHECK(upstream.servers[2].host.empty());
    CHECK(upstream.servers[2].authority == "localhost");
    CHECK(upstream.servers[2].scheme == Scheme::http);
    CHECK(upstream.health == config::Health{"/up", 1s});
    CHECK(upstream.ejection == base::Ejection{6, 10s});
    CHECK(upstream.tls == config::UpstreamTls{pem, "b.example", pem, pem, true});
    const auto& defaults = loaded_config.upstreams.at(1);
    CHECK_FALSE(defaults.health);
    CHECK(defaults.ejection == base::Ejection{3, 10s});
    CHECK(defaults.tls == config::UpstreamTls{});
}

TEST_CASE("listener certificates and client authentication settings are loaded") {
    const TemporaryDirectory directory;
    const auto a = directory.write("a.pem", "x");
    const auto b = directory.write("b.pem", "x");
    const auto loaded_config = load_valid(
        "server:\n"
        "  listeners:\n"
        "    - bind: 127.0.0.1:8443\n"
        "      tls: { certificate: '" +
        a + "', private_key: '" + b +
        "' }\n"
        "    - bind: 127.0.0.1:8444\n"
        "      proxy_protocol: true\n"
        "      tls:\n"
        "        - { certificate: '" +
        a + "', private_key: '" + a +
        "' }\n"
        "        - { certificate: '" +
        b + "', private_key: '" + b + "', client_ca: '" + a +
        "', client_auth: required }\n"
        "    - bind: 127.0.0.1:8080\n"
        "  trusted_proxies: [10.0.0.0/8, '::1']\n" +
        upstream_and_route);
    using ClientAuth = base::ClientAuth;
    const auto& listeners = loaded_config.server.listeners;
    REQUIRE(listeners.size() == 3);
    CHECK(listeners[0].tls == config::ListenerTls{{{a, b}}, "", ClientAuth::none});
    CHECK_FALSE(listeners[0].proxy_protocol);
    CHECK(listeners[1].tls == config::ListenerTls{{{a, a}, {b, b}}, a, ClientAuth::required});
    CHECK(listeners[1].proxy_protocol);
    CHECK_FALSE(listeners[2].tls);
    REQUIRE(loaded_config.server.trusted_proxies.size() == 2);
    CHECK(loaded_config.server.trusted_proxies[0].contains("10.9.9.9"));
    CHECK(loaded_config.server.trusted_proxies[1].contains("::1"));
}

TEST_CASE("route forwarding settings are loaded") {
    const auto loaded_config = load_valid(listener +
                                          "upstreams: { payments: { servers: [http://127.0.0.1:9000] } }\n"
                                          "routes:\n"
                                          "  - name: one\n"
                                          "    match: { path: /a }\n"
                                          "    upstream: payments\n"
                                          "    host: api.internal:81\n"
                                          "    headers:\n"
                                          "      request: { set: { X-A: '1', X-B: '' }, remove: [Cookie] }\n"
                                          "      response: { set: { X-C: c }, remove: [Server, Via] }\n"
                                          "    upgrade: true\n"
                                          "    retries: 3\n"
                                          "  - { name: two, match: { path: /b }, upstream: payments, host: upstream }\n"
                                          "  - { name: three, match: { path: /c }, upstream: payments }\n");
    using Kind = config::HostRule::Kind;
    using Pairs = std::vector<std::pair<std::string, std::string>>;
    const auto& route = loaded_config.routes.at(0);
    CHECK(route.host.kind == Kind::name);
    CHECK(route.host.name == "api.internal:81");
    CHECK(route.request_headers.set == Pairs{{"X-A", "1"}, {"X-B", ""}});
    CHECK(route.request_headers.remove == std::vector<std::string>{"Cookie"});
    CHECK(route.response_headers.set == Pairs{{"X-C", "c"}});
    CHECK(route.response_headers.remove == std::vector<std::string>{"Server", "Via"});
    CHECK(route.upgrade);
    CHECK(route.retries == 3);
    CHECK(loaded_config.routes.at(1).host.kind == Kind::upstream);
    const auto& defaults = loaded_config.routes.at(2);
    CHECK(defaults.host.kind == Kind::preserve);
    CHECK(defaults.request_headers.empty());
    CHECK(defaults.response_headers.empty());
    CHECK_FALSE(defaults.upgrade);
    CHECK(defaults.retries == 0);
}

TEST_CASE("trailing newlines are stripped from secret files") {
    const TemporaryDirectory directory;
    const auto token = directory.write("token", "s3cret\n");
    const auto url = directory.write("url", "postgresql://u:p@h/db\r\n");
    const auto loaded_config = load_valid(listener + "admin: { bind: '0.0.0.0:9901', token_file: '" + token + "' }\n" +
                                          "store: { url_file: '" + url + "' }\n" + upstream_and_route);
    CHECK(loaded_config.admin.tokens.at(0).secret == "s3cret");
    CHECK(loaded_config.store.url == "postgresql://u:p@h/db");
}

TEST_CASE("errors do not reveal the contents of a secret file") {
    const TemporaryDirectory directory;
    const auto url = directory.write("url", "mysql://u:hunter2@h/db\n");
    const auto errors = load_errors(listener + "store: { url_file: '" + url + "' }\n" + upstream_and_route);
    CHECK(errors.find("config.yaml:2:20: store.url_file: must contain") == 0);
    CHECK(errors.find("hunter2") == std::string::npos);
}

TEST_CASE("an unescaped password is rejected without being revealed") {
    const TemporaryDirectory directory;
    const auto errors_for_password = [&](const std::string& password) {
        const auto url = directory.write("url", "postgresql://oncegate:" + password + "@127.0.0.1:5432/db");
        return load_errors(listener + "store: { url_file: '" + url + "' }\n" + upstream_and_route);
    };
    const auto password = GENERATE(as<std::string>{}, "hunter/two", "hunter@two", "hunter50%two", "hunter%00two",
                                   "123/hunter", "hunter?two");
    CAPTURE(password);
    const auto errors = errors_for_password(password);
    CHECK(errors.find("config.yaml:2:20: store.url_file: invalid PostgreSQL URL") == 0);
    CHECK(errors.find("hunter") == std::string::npos);
    CHECK(errors.find("two") == std::string::npos);
}

TEST_CASE("valid PostgreSQL URLs are accepted unchanged") {
    const auto url = GENERATE(as<std::string>{}, "postgresql://u:p%2Fw%40@h/db",
                              "postgresql://h1:5432,h2/db?target_session_attrs=any",
                              "postgresql://u@[::1]:5432,[::2]/db", "postgresql:///db?host=/run/postgresql&user=a@b",
                              "postgresql://%2Frun%2Fpostgresql/db", "postgresql://u:p:w#[]@h:/db?password=a@b");
    CAPTURE(url);
    CHECK(load_valid(listener + "store: { url: '" + url + "' }\n" + upstream_and_route).store.url == url);
}

TEST_CASE("a secret file must not be empty or a directory") {
    const TemporaryDirectory directory;
    const auto empty = directory.write("token", "\n");
    CHECK(load_errors(listener + "admin: { token_file: '" + empty + "' }\n" + upstream_and_route) ==
          "config.yaml:2:22: admin.token_file: file '" + empty + "' is empty\n");
    CHECK(load_errors(listener + "admin: { token_file: '" + directory.path().string() + "' }\n" + upstream_and_route) ==
          "config.yaml:2:22: admin.token_file: cannot read file '" + directory.path().string() + "': Is a directory\n");
}

TEST_CASE("an unreadable configuration file produces one error at line 0") {
    const TemporaryDirectory directory;
    const std::vector<std::pair<std::string, std::string>> cases{
        {directory.path().string() + "/none.yaml", "No such file or directory"},
        {directory.path().string(), "Is a directory"},
        {"/proc/self/mem", "Input/output error"}};  // opens, but address 0 cannot be read
    for (const auto& [path, reason] : cases) {
        const auto result = oncegate::routing::load_file(path, no_variables);
        CHECK_FALSE(result.config);
        REQUIRE(result.errors.size() == 1);
        CHECK(result.errors[0].text() == path + ":0:0: cannot read the configuration file: " + reason);
    }
}

TEST_CASE("errors are prefixed with the file name") {
    const TemporaryDirectory directory;
    const auto path = directory.write("a.yaml", "servr: {}\n" + upstream_and_route);
    const auto result = oncegate::routing::load_file(path, no_variables);
    REQUIRE(result.errors.size() == 2);
    CHECK(result.errors[0].text() == path + ":1:1: missing required key 'server'");
    CHECK(result.errors[1].text() == path + ":1:1: unknown key 'servr'; did you mean 'server'?");
}

TEST_CASE("the admin listener cannot share a listener's address") {
    CHECK(load_errors("server: { listeners: [{ bind: 127.0.0.1:9901 }] }\n" + upstream_and_route) ==
          "config.yaml:1:31: server.listeners[0].bind: 127.0.0.1:9901 is also the default admin address; set "
          "admin.bind to a different address\n");
    CHECK(load_errors("server: { listeners: [{ bind: 127.0.0.1:8080 }] }\nadmin: { bind: 127.0.0.1:8080 }\n" +
                      upstream_and_route) ==
          "config.yaml:2:16: admin.bind: 127.0.0.1:8080 is already used by the listener on line 1\n");
}

TEST_CASE("the OTLP path defaults to /v1/traces and can be overridden") {
    const auto load_tracing = [](const std::string& section) {
        return load_valid(listener + upstream_and_route + "tracing: " + section + "\n").tracing;
    };
    CHECK_FALSE(load_tracing(""));
    const auto defaults = load_tracing("{ otlp: \"http://collector:4318\" }");
    REQUIRE(defaults);
    CHECK(defaults->server.authority == "collector:4318");
    CHECK(defaults->target == "/v1/traces");
    CHECK(defaults->sample == 1.0);
    const auto custom = load_tracing("{ otlp: \"https://apm.example/api/otlp/traces\", sample: 0.25 }");
    REQUIRE(custom);
    CHECK(custom->server.scheme == base::Endpoint::Scheme::https);
    CHECK(custom->server.port == 443);
    CHECK(custom->target == "/api/otlp/traces");
    CHECK(custom->sample == 0.25);
}

TEST_CASE("control characters, invalid aliases and excessive nesting are rejected") {
    CHECK(load_errors(std::string("server: \n  a\0b", 14)) ==
          "config.yaml:2:4: invalid YAML: unexpected control character\n");
    CHECK(load_errors("a: \x01") == "config.yaml:1:4: invalid YAML: unexpected control character\n");
    std::string bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n";
    for (int i = 1; i < 9; ++i) {
        const auto name = std::to_string(i);
        bomb += "a" + name + ": &a" + name + " [";
        for (int j = 0; j < 10; ++j) bomb += (j == 0 ? "*a" : ", *a") + std::to_string(i - 1);
        bomb += "]\n";
    }
    CHECK(load_errors(bomb).find("too large after expanding YAML aliases") != std::string::npos);
    CHECK(load_errors("a: &a [*a]\n").find("recursive YAML aliases are not supported") != std::string::npos);
    CHECK(load_errors("a: *nowhere\n").find("config.yaml:1:4: invalid YAML:") == 0);
    CHECK(load_errors(std::string(5000, '[')).find("invalid YAML") != std::string::npos);
}

TEST_CASE("anchors, aliases and merge keys are resolved") {
    const auto loaded_config =
        load_valid(listener +
                   "upstreams:\n"
                   "  a: &base { servers: [http://127.0.0.1:9000], pool: { max_connections: 4 } }\n"
                   "  b: { <<: *base, pool: { max_connections: 8 } }\n"
                   "routes: [{ name: one, match: { path: /** }, upstream: b }]\n");
    REQUIRE(loaded_config.upstreams.size() == 2);
    CHECK(loaded_config.upstreams[1].servers.size() == 1);
    CHECK(loaded_config.upstreams[1].max_connections == 8);
    CHECK(loaded_config.upstreams[0].max_connections == 4);
}

TEST_CASE("log.access is true unless it is disabled") {
    const auto yaml = with_policy("{ scope: [route] }");
    CHECK(load_valid(yaml).log.access);
    CHECK_FALSE(load_valid(yaml + "log: { access: false }").log.access);
    CHECK(load_errors(yaml + "log: { access: a.log }").ends_with("must be true or false, not 'a.log'\n"));
}

TEST_CASE("the default timeouts follow the routes, unless the server sets them") {
    const auto with_timeouts = [](const std::string& server, const std::string& route) {
        return load_valid("server: { listeners: [{ bind: ':80' }], timeouts: {" + server +
                          "} }\n"
                          "upstreams: { app: { servers: ['http://app'] } }\n"
                          "routes:\n"
                          "  - { name: a, match: { path: /a }, upstream: app, idempotency: { scope: [route] } }\n"
                          "  - { name: b, match: { path: /** }, upstream: app, timeouts: {" +
                          route + "} }\n");
    };
    const auto omitted = with_timeouts("", "");
    CHECK(omitted.server.timeouts.drain == 65s);
    CHECK(omitted.routes[0].body_idle == 5min);
    CHECK(omitted.routes[1].body_idle == 1h);
    CHECK(with_timeouts("", "response: 2m").server.timeouts.drain == 125s);
    const auto chosen = with_timeouts("drain: 30s, body_idle: 30s", "response: 2m");
    CHECK(chosen.server.timeouts.drain == 30s);
    CHECK_FALSE(chosen.routes[1].body_idle);
}

TEST_CASE("limits.spool always has capacity for the largest request body") {
    const auto yaml = [](const std::string& limits) {
        auto text = with_policy("{ scope: [route] }");
        return text.insert(text.find("listeners"), "limits: { " + limits + " }, ");
    };
    CHECK(load_valid(yaml("")).server.limits.spool == 1ULL << 30);
    CHECK(load_valid(yaml("request_body: 4GiB")).server.limits.spool == 4ULL << 30);
    CHECK(load_valid(yaml("spool: 64MiB")).server.limits.spool == 64ULL << 20);
    CHECK(load_errors(yaml("spool: 63MiB")).ends_with("spool: must be at least limits.request_body (64MiB)\n"));
    CHECK(load_errors(yaml("spool: 1GiB, request_body: 2GiB")).ends_with("limits.request_body (2GiB)\n"));
}

TEST_CASE("limits.memory is automatic or leaves room for the program") {
    const auto yaml = [](const std::string& size) {
        auto text = with_policy("{ scope: [route] }");
        return text.insert(text.find("listeners"), "limits: { memory: " + size + " }, ");
    };
    CHECK(load_valid(yaml("0")).server.limits.memory == 0);
    CHECK(load_errors(yaml("63MiB")).ends_with("memory: must be at least 64MiB, or 0 to select it automatically\n"));
}

TEST_CASE("a syntax error in a flow collection indicates which value to quote") {
    const std::string policy =
        GENERATE("{ scope: [route, header:A?] }", "{ scope: [header:A?, route] }", "{ scope: [ header:A? ] }",
                 "{ ttl: ${TTL} }", "{ scope: [${PART}] }", "{ ask: { get: /a/{key} } }",
                 "{ ask: { get: /a/{key}/b } }", "{ documentation: http://a/?secret }");
    const auto errors = load_errors(with_policy(policy));
    CAPTURE(policy, errors);
    CHECK(errors.find("quote the value that contains this") != std::string::npos);
    CHECK(errors.find("secret") == std::string::npos);
}

}  // namespace load_load_test
