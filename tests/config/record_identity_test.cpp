// Tests the comparison of stored route settings with a configuration.

#include "config/record_identity.hpp"

#include "config/support.hpp"

namespace record_identity_test {

using namespace config_test;
using namespace oncegate;

namespace {

using Routes = std::vector<std::string>;

const std::string rest = "name: rest, match: { path: /** }";

std::string keyed(const std::string& policy = "scope: [route]", const std::string& route = "name: pay",
                  const std::string& match = "path: /pay/**") {
    return route + ", match: { " + match + " }, idempotency: { " + policy + " }";
}

std::vector<config::RouteIdentity> identities(const Routes& routes, const std::string& server = "") {
    auto yaml = "server: { listeners: [{ bind: ':8080' }]" + server +
                " }\nupstreams: { app: { servers: ['http://app'] } }\nroutes:\n";
    for (const auto& route : routes) yaml += "- { upstream: app, " + route + " }\n";
    return config::route_identities(load_valid(yaml));
}

/// Compares the stored form of the route `pay` in `before` with `after`.
config::IdentityChange change(const std::vector<config::RouteIdentity>& before,
                              const std::vector<config::RouteIdentity>& after) {
    const auto stored = config::encode_identity(*std::ranges::find(before, "pay", &config::RouteIdentity::id));
    const auto decoded = config::decode_identity("pay", stored);
    CHECK(config::encode_identity(decoded) == stored);
    return config::find_identity_change(decoded, after).value_or(config::IdentityChange());
}

config::IdentityChange change_of(const Routes& before, const Routes& after) {
    return change(identities(before), identities(after));
}

bool names(const config::IdentityChange& found, const std::string& setting) {
    return found.reason.find(setting) != std::string::npos;
}

}  // namespace

TEST_CASE("every setting that changes record IDs is named") {
    const auto [before, after, setting] = GENERATE(table<std::string, std::string, std::string>({
        {keyed(), keyed("scope: [route, method]"), "scope"},
        {keyed("scope: [route, method]"), keyed("scope: [method, route]"), "scope"},
        {keyed("scope: ['cookie:a']"), keyed("scope: ['cookie:A']"), "scope"},
        {keyed(), keyed("scope: [route]", "name: new"), "set id: pay"},
        {keyed(), keyed("scope: [route], key: { from: 'header:X-Key' }"), "key.from"},
        {keyed(), keyed("scope: [route], key: { from: { any: ['header:K', 'header:Idempotency-Key'] } }"), "key.from"},
        {keyed(), keyed("scope: [route], key: { ignore_uuid_case: true }"), "key.ignore_uuid_case"},
        {keyed("scope: [route], key: { from: 'header:ce-id', syntax: any }"),
         keyed("scope: [route], key: { from: 'header:ce-id', syntax: string }"), "key.syntax"},
        {keyed("scope: [path]"), keyed("scope: [path]", "name: pay", "path: /pay/**, exact: path"), "match"},
        {keyed(), keyed("scope: [route]", "name: pay", "path: /pay"), "match"},
        {keyed(), keyed("scope: [route]", "name: pay", "path: /pay/**, methods: [POST]"), "PATCH"},
        {keyed(), keyed("scope: [route]", "name: pay", "path: /pay/**, headers: { X-A: b }"), "match"},
        {keyed(), "name: pay, match: { path: /pay/** }", "idempotency"},
    }));
    INFO(after);
    CHECK(names(change_of({before, rest}, {after, rest}), setting));
}

TEST_CASE("trusted proxies matter only to a scope with the client's address") {
    const std::string trusted = ", trusted_proxies: [10.0.0.0/8]";
    const Routes by_address{keyed("scope: [client_ip]")};
    CHECK(names(change(identities(by_address), identities(by_address, trusted)), "server.trusted_proxies"));
    CHECK(change(identities({keyed()}), identities({keyed()}, trusted)).reason == "");
}

TEST_CASE("the signature matters only if its content is the key") {
    const auto make = [](const core::KeyLocation& key, const std::string& payload) {
        auto config = load_valid(
            "server: { listeners: [{ bind: ':8080' }] }\n"
            "upstreams: { app: { servers: ['http://app'] } }\nroutes:\n- { upstream: app, " +
            keyed("scope: [route]") + " }\n");
        config.routes[0].policy->key.from = {{key}};
        if (!payload.empty()) config.routes[0].signature.emplace().payload = *core::parse_payload_template(payload);
        return config::route_identities(config);
    };
    const core::KeyLocation content{core::KeyLocation::Kind::signed_content, ""};
    const core::KeyLocation header{core::KeyLocation::Kind::header, "K"};
    CHECK(names(change(make(content, "{body}"), make(content, "v1:{body}")), "signature"));
    CHECK(names(change(make(content, "{body}"), make(header, "{body}")), "key.from"));
    CHECK(change(make(header, "{body}"), make(header, "")).reason == "");
}

TEST_CASE("changes that keep the records usable are accepted") {
    const auto [before, after] = GENERATE(table<Routes, Routes>({
        {{keyed()}, {keyed("scope: [route]", "name: new, id: pay")}},
        {{keyed("scope: [method]")}, {keyed("scope: [method]", "name: new")}},
        {{keyed("scope: ['header:X-A']")}, {keyed("scope: ['header:x-a?']")}},
        {{keyed()}, {keyed("scope: [route], key: { syntax: any, required: false }, ttl: 2h")}},
        {{keyed()}, {keyed("scope: [route], key: { from: { any: ['header:idempotency-key', 'header:K'] } }")}},
        {{keyed()}, {keyed("scope: [route]", "name: pay", "path: /**")}},
        {{keyed()}, {keyed("scope: [method], mode: off")}},
        {{keyed()}, {keyed("scope: [method], mode: shadow")}},
        {{keyed()}, {keyed("scope: [route]", "name: other", "path: /other"), rest}},
        {{keyed("scope: [route]", "name: pay", "host: a.example")},
         {keyed("scope: [route]", "name: other", "host: b.example")}},
        // The stored route never received the requests of an earlier route.
        {{keyed("scope: [route]", "name: refunds", "path: /pay/refunds"), keyed()},
         {keyed("scope: [route]", "name: refunds", "path: /pay/refunds"), keyed()}},
    }));
    INFO(after.front());
    CHECK(change_of(before, after).reason == "");
}

TEST_CASE("a route that takes requests from a stored route is the one that is affected") {
    const auto part = keyed("scope: [route]", "name: part", "path: '/pay/{id}/refunds'");
    CHECK(change_of({keyed()}, {part, keyed(), rest}).routes == std::set<std::size_t>{0});
    CHECK(change_of({keyed()}, {"name: open, match: { path: /pay/x }", keyed()}).routes == std::set<std::size_t>{0});
    CHECK(change_of({keyed()}, {keyed("scope: [route]", "name: all", "path: /**")}).routes == std::set<std::size_t>{0});
}

TEST_CASE("a rename does not hide the loss of a policy, but a removal is accepted") {
    const Routes before{keyed("scope: [path]"), rest};
    CHECK(names(change_of(before, {keyed("scope: [path]", "name: new", "path: /pay"), rest}), "route 'rest'"));
    CHECK(names(change_of(before, {"name: new, match: { path: /pay/** }", rest}), "no idempotency policy"));
    CHECK(names(change_of(before, {"name: new, match: { path: /pay, methods: [POST] }"}), "no idempotency policy"));
    CHECK(change_of(before, {rest}).reason == "");
    CHECK(change_of({keyed("scope: [path]", "name: pay", "methods: [POST]"), rest}, {rest}).reason == "");
}

TEST_CASE("the old ID is suggested only if it keeps the keys") {
    CHECK(!names(change_of({keyed()}, {keyed("scope: [route, method]", "name: new")}), "set id"));
}

TEST_CASE("the description of a split depends neither on the mode nor on unrelated routes") {
    const auto describe = [](const std::string& first, const std::string& policy) {
        const Routes after{first, keyed(policy, "name: a", "path: /pay/a"),
                           keyed("scope: [route]", "name: b", "path: /pay/b"), keyed()};
        return change_of({keyed()}, after).description;
    };
    const std::string other = "name: other, match: { path: /other }";
    const auto description = describe(other, "scope: [route]");
    CHECK(description == describe(other, "scope: [route], mode: off"));
    CHECK(description == describe("name: docs, match: { path: /pay/docs/**, methods: [GET] }", "scope: [route]"));
}

TEST_CASE("a header condition can move requests to other records") {
    const std::string canary = "path: /pay/**, headers: { X-Canary: 'on' }";
    CHECK(names(change_of({keyed()}, {keyed("scope: [route]", "name: canary", canary), keyed()}), "id"));
    CHECK(change_of({keyed()}, {keyed("scope: [route]", "name: canary, id: pay", canary), keyed()}).reason == "");
    const Routes conditional{keyed("scope: [route]", "name: pay", canary), rest};
    CHECK(change_of(conditional, conditional).reason == "");
}

TEST_CASE("the description of a change depends only on what separates retries from their records") {
    const auto describe = [](const Routes& after) { return change_of({keyed()}, after).description; };
    const auto changed = keyed("scope: [route, method]");
    const auto description = describe({changed});
    CHECK(description == describe({keyed("scope: [route]", "name: other", "path: /other"), changed, rest}));
    CHECK(description == describe({keyed("scope: [route, method]", "name: a, id: pay", "path: /pay/a"), changed}));
    CHECK(description != describe({keyed("scope: [route, host]")}));
    CHECK(description != describe({keyed("scope: [route, method], key: { from: 'header:K' }")}));
    CHECK(description != describe({keyed("scope: [route]", "name: a", "path: /pay/a"), changed}));
    CHECK(describe({keyed("scope: [route]", "name: pay", "path: /pay/a/**")}) !=
          describe({keyed("scope: [route]", "name: pay", "path: /pay/a/b/**")}));
    const auto narrowed = keyed("scope: [route]", "name: pay", "path: /pay/a/**");
    CHECK(describe({narrowed}) != describe({"name: open, match: { path: /pay/a/b }", narrowed}));
}

TEST_CASE("the stored settings do not contain the values of header conditions") {
    const auto routes = identities({"name: first, match: { headers: { X-Token: hunter1 } }",
                                    keyed("scope: [route]", "name: pay", "headers: { X-Other: hunter2 }")});
    CHECK(config::encode_identity(routes[1]).find("hunter") == std::string::npos);
}

TEST_CASE("unreadable stored settings conflict with every route that has a policy") {
    const auto stored = config::decode_identity("pay", GENERATE("", "{}", "[1]"));
    CHECK(config::find_identity_change(stored, identities({keyed("scope: [route]", "name: new")})).has_value());
}

}  // namespace record_identity_test
