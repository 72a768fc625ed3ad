#include "routing/explain.hpp"
#include "cli/commands.hpp"

#include "config/support.hpp"

namespace explain_test {

using namespace config_test;
using oncegate::cli::make_explain_request;
using oncegate::routing::explain;

namespace {

std::string run_explain(const Config& config, const std::string& method, const std::string& url,
                        const std::vector<std::string>& headers = {}) {
    const auto head = oncegate::cli::make_explain_request(method, url, headers);
    UNSCOPED_INFO(head.error().message);
    REQUIRE(head.has_value());
    return explain(config, *head);
}

bool has_line(const std::string& text, const std::string& line) {
    return ("\n" + text).find("\n" + line + "\n") != std::string::npos;
}

std::string request_error(const std::string& method, const std::string& url, const std::vector<std::string>& headers) {
    const auto result = oncegate::cli::make_explain_request(method, url, headers);
    return result ? "accepted" : result.error().message;
}

}  // namespace

TEST_CASE("the explain command shows the route, policy origins, key, scope and fingerprint inputs") {
    const auto config =
        load_valid(with_policy("{ policy: money, key: { syntax: any }, scope: [route, 'header:X-Tenant?'] }",
                               "{ money: { preset: stripe-v1, ttl: 72h } }", "{ path: /v1/payments }"));
    const auto text = run_explain(config, "POST", "https://api.example.com/v1/payments?a=1",
                                  {"Idempotency-Key: k-1", "Content-Type: application/json"});
    CAPTURE(text);
    CHECK(has_line(text, "request: POST /v1/payments?a=1"));
    CHECK(has_line(text, "route: one (number 1 of 1)"));
    CHECK(has_line(text, "  upstream  payments [http://127.0.0.1:9000]"));
    CHECK(text.find("# route one:8\n") != std::string::npos);
    CHECK(text.find("# policy money:3\n") != std::string::npos);
    CHECK(text.find("# preset stripe-v1\n") != std::string::npos);
    CHECK(text.find("# default\n") != std::string::npos);
    CHECK(has_line(text, "key: k-1"));
    CHECK(has_line(text, "  route            one"));
    CHECK(has_line(text, "  header:X-Tenant  absent"));
    CHECK(has_line(text, "  method                POST"));
    CHECK(has_line(text, "  path                  /v1/payments"));
    CHECK(has_line(text, "  query                 \"?a=1\""));
    CHECK(has_line(text, "  header:Content-Type?  application/json"));
    CHECK(text.find("the body as JSON") != std::string::npos);
}

TEST_CASE("the explain command shows why a request would be rejected") {
    const auto config = load_valid(with_policy("{ scope: [route, header:Authorization] }"));
    CHECK(run_explain(config, "POST", "/").find("\nkey: rejected (400 key-missing): ") != std::string::npos);
    CHECK(run_explain(config, "POST", "/", {"Idempotency-Key: \"open"}).find("\nkey: rejected (400 key-invalid): ") !=
          std::string::npos);
    CHECK(has_line(run_explain(config, "POST", "/", {"Idempotency-Key: \"a\""}),
                   "scope: rejected (400 principal-missing): the request is missing header:Authorization"));
    const auto optional = load_valid(with_policy("{ scope: [route], key: { required: false } }"));
    CHECK(has_line(run_explain(optional, "POST", "/"), "key: none; forwarded without idempotency protection"));
}

TEST_CASE("the explain command shows that a request without an optional key is forwarded") {
    const auto config = load_valid(with_policy("{ scope: [route], key: { required: false } }"));
    CHECK(has_line(run_explain(config, "POST", "/"), "key: none; forwarded without idempotency protection"));
    CHECK(has_line(run_explain(config, "POST", "/", {"Idempotency-Key: \"a\""}), "key: a"));
}

TEST_CASE("the explain command shows the query and header parts of a compound key") {
    const auto config = load_valid(
        with_policy("{ scope: [route], key: { from: { all: [query:account, header:X-Id] }, syntax: bare } }"));
    CHECK(has_line(run_explain(config, "POST", "/?account=a%201", {"X-Id: b"}), "key: [\"a 1\", b]"));
    const auto partial = run_explain(config, "POST", "/?account=a", {});
    CHECK(partial.find("\nkey: rejected (400 key-missing): ") != std::string::npos);
    CHECK(partial.find("The request contains the query parameter account but not X-Id.") != std::string::npos);
}

TEST_CASE("the explain command notes that the key may be in the request body") {
    const auto config =
        load_valid(with_policy("{ scope: [route], key: { from: json:/id, syntax: bare, required: false } }"));
    CHECK(has_line(run_explain(config, "POST", "/"),
                   "key: may be in the request body, which explain does not read; otherwise none; forwarded without "
                   "idempotency protection"));
}

TEST_CASE("the explain command reports when the policy does not apply to a request") {
    const auto config = load_valid(with_policy("{ scope: [route] }"));
    CHECK(has_line(run_explain(config, "GET", "/"),
                   "not enforced for GET: this policy applies to POST, PATCH; the request is forwarded without "
                   "idempotency protection, even if it has a key"));
    const auto off = load_valid(with_policy("{ scope: [route], mode: off }"));
    CHECK(has_line(run_explain(off, "POST", "/"),
                   "mode is off: the request is forwarded without idempotency protection"));
}

TEST_CASE("the explain command reports that a lower-case method is rejected") {
    const auto config = load_valid(with_policy("{ scope: [route] }"));
    CHECK(has_line(run_explain(config, "patch", "/"),
                   "rejected (400 bad-request): methods are case-sensitive; use PATCH"));
}

TEST_CASE("the explain command describes how the body is fingerprinted") {
    const auto fingerprint = [](const std::string& settings) {
        const auto config = load_valid(with_policy("{ scope: [route], fingerprint: " + settings + " }"));
        return run_explain(config, "POST", "/", {"Content-Type: multipart/form-data; boundary=x"});
    };
    CHECK(has_line(fingerprint("{ include: [body] }"),
                   "  body  the body, ignoring compression, multipart boundaries and form escaping"));
    CHECK(has_line(fingerprint("{ include: [body], body: bytes }"), "  body  the raw body"));
    CHECK(has_line(fingerprint("{ include: [body], body: json }"),
                   "  body  the body as JSON, or the raw body if it is not valid JSON"));
    CHECK(has_line(fingerprint("{ include: [body], body: json, ignore: [/a, /b/c] }"),
                   "  body  the body as JSON excluding [/a, /b/c], or the raw body if it is not valid JSON"));
    const auto form = fingerprint("{ include: [header:Content-Type, body] }");
    CHECK(has_line(form, "  header:Content-Type  multipart/form-data"));
    const auto members = fingerprint("{ include: [json:/a, json:/b], body: json, ignore: [/b/c] }");
    CHECK(has_line(members, "fingerprint (spec '2 json json:/a json:/b ignore:/b/c'):"));
    CHECK(has_line(members, "  json:/a  the value at /a (may be absent), or the raw body if it is not valid JSON"));
    CHECK(has_line(
        members,
        "  json:/b  the value at /b excluding [/b/c] (may be absent), or the raw body if it is not valid JSON"));
}

TEST_CASE("the explain command reports a missing or ambiguous route") {
    const auto config = load_valid(with_policy("{ scope: [route] }", "{}", "{ host: api.example.com, path: /v1/** }"));
    CHECK(has_line(run_explain(config, "POST", "http://other.example.com/v1/a"), "route: none (404 no-route)"));
    CHECK(has_line(run_explain(config, "POST", "http://api.example.com/v1/a"), "route: one (number 1 of 1)"));
    CHECK(has_line(run_explain(config, "POST", "/v1/a", {"Host: api.example.com"}), "route: one (number 1 of 1)"));
    CHECK(run_explain(config, "POST", "http://api.example.com/v1%2Fa").find("\nroute: rejected (400 bad-request)") !=
          std::string::npos);
}

TEST_CASE("the explain command shows the forwarding and upstream settings") {
    const auto config = load_valid(
        "server: { listeners: [{ bind: 127.0.0.1:8080, proxy_protocol: true }, { bind: 127.0.0.1:8081 }] }\n"
        "upstreams:\n"
        "  payments:\n"
        "    servers: [https://a.example, unix:/run/app.sock]\n"
        "    health: { path: /healthz, interval: 1s }\n"
        "    ejection: { failures: 0 }\n"
        "    tls: { server_name: b.example, verify: false }\n"
        "routes:\n"
        "  - name: one\n"
        "    match: { path: /** }\n"
        "    upstream: payments\n"
        "    host: api.internal\n"
        "    headers: { request: { set: { X-From: 'a, b' }, remove: [Cookie] }, response: { remove: [Server] } }\n"
        "    upgrade: true\n"
        "    retries: 2\n");
    const auto text = run_explain(config, "GET", "/");
    CAPTURE(text);
    CHECK(has_line(text, "listeners: 127.0.0.1:8080 (PROXY protocol), 127.0.0.1:8081"));
    CHECK(has_line(text, "  upstream  payments [https://a.example, unix:/run/app.sock]"));
    CHECK(has_line(text, "  host              api.internal"));
    CHECK(has_line(text, "  headers.request   { set: { X-From: \"a, b\" }, remove: [Cookie] }"));
    CHECK(has_line(text, "  headers.response  { remove: [Server] }"));
    CHECK(has_line(text, "  upgrade           true"));
    CHECK(has_line(text, "  retries           2"));
    CHECK(has_line(text, "  health             {path: /healthz, interval: 1s}"));
    CHECK(has_line(text, "  ejection           {failures: 0}"));
    CHECK(has_line(text, "  tls                {server_name: b.example, verify: false}"));
}

TEST_CASE("the explain command shows a placeholder for client_ip and the default forwarding settings") {
    const auto config = load_valid(with_policy("{ scope: [client_ip, route] }"));
    CHECK(has_line(run_explain(config, "POST", "/", {"Idempotency-Key: \"a\""}), "  client_ip  the client's address"));
    CHECK(has_line(run_explain(config, "POST", "/"), "  ejection           {failures: 3}"));
    CHECK(has_line(run_explain(config, "POST", "/"), "  headers.request   none"));
}

TEST_CASE("the explain command lists no inputs for a disabled fingerprint") {
    const auto config = load_valid(with_policy("{ scope: [route], fingerprint: off }"));
    CHECK(has_line(run_explain(config, "POST", "/", {"Idempotency-Key: \"a\""}),
                   "fingerprint: off; requests with the same key are not compared"));
}

TEST_CASE("the explain command rejects a malformed method, URL or header") {
    CHECK(request_error("POST", "ftp://example.com/", {}) == "the URL must begin with http://, https:// or /");
    CHECK(request_error("POST", "/", {"X: a\r\nY: b"}) == "a header must not contain a line break");
    CHECK(request_error("PO ST", "/", {}) != "accepted");
    CHECK(request_error("POST", "v1", {}) != "accepted");
    CHECK(request_error("POST", "/", {"no colon"}) != "accepted");
    CHECK(request_error("POST", "http://example.com", {}) == "accepted");
    CHECK(request_error("POST", "http://example.com?a=1#b", {}) == "accepted");
}

}  // namespace explain_test
