// Tests reading scopes and deriving record IDs.

#include "core/record/scope.hpp"

#include <boost/json/value.hpp>
#include <set>

#include "support/catch.hpp"

namespace record_scope_test {

using namespace oncegate::core;
using namespace oncegate::http;
using Kind = ScopePart::Kind;

namespace {

RequestHead request(Fields fields = {{"Host", "api.example.com"}}) {
    RequestHead head;
    head.method = "POST";
    head.target = "/v1/payments";
    head.fields = std::move(fields);
    return head;
}

RecordId record_id(const std::vector<ScopePart>& parts, const RequestHead& head, std::string_view route = "r",
                   std::string_view key = "k") {
    const auto scope = read_scope(parts, {route, head});
    REQUIRE(scope.has_value());
    return make_record_id(*scope, key);
}

}  // namespace

TEST_CASE("the same key has a different record ID for each route and principal") {
    const std::vector<ScopePart> parts{{Kind::route, {}, false}, {Kind::header, "Authorization", false}};
    const auto alice = request({{"Authorization", "Bearer alice"}});
    const auto bob = request({{"Authorization", "Bearer bob"}});
    CHECK(record_id(parts, alice) == record_id(parts, alice));
    const std::set<RecordId> all{record_id(parts, alice), record_id(parts, bob), record_id(parts, alice, "other"),
                                 record_id(parts, alice, "r", "K")};
    CHECK(all.size() == 4);
}

TEST_CASE("a missing scope part is reported by name") {
    const std::vector<ScopePart> parts{{Kind::route, {}, false}, {Kind::header, "Authorization", false}};
    const auto missing = read_scope(parts, {"r", request()});
    REQUIRE(missing.has_error());
    CHECK(missing.error().message == "header:Authorization");
    CHECK(read_scope(parts, {"r", request({{"Authorization", ""}})}).has_error());
}

TEST_CASE("a method scope separates keys by request method") {
    const std::vector<ScopePart> parts{{Kind::method, {}, false}};
    auto patch = request();
    patch.method = "PATCH";
    CHECK(record_id(parts, request()) == record_id(parts, request()));
    CHECK(record_id(parts, request()) != record_id(parts, patch));
    CHECK(scope_part_name(parts.front()) == "method");
}

TEST_CASE("a host scope requires a Host header unless it is optional") {
    CHECK(read_scope({{Kind::host, {}, false}}, {"r", request({})}).has_error());
    CHECK(read_scope({{Kind::host, {}, true}}, {"r", request({})}).has_value());
}

TEST_CASE("requests that omit an optional scope value share one scope, separate from all others") {
    const std::vector<ScopePart> parts{{Kind::header, "X-Tenant", true}};
    const auto absent = record_id(parts, request());
    CHECK(absent == record_id(parts, request({{"X-Tenant", ""}})));
    CHECK(absent != record_id(parts, request({{"X-Tenant", "t"}})));
}

TEST_CASE("record IDs preserve the boundaries between scope parts and the key") {
    const std::vector<ScopePart> parts{{Kind::header, "A", true}, {Kind::header, "B", true}};
    CHECK(record_id(parts, request({{"A", "xy"}, {"B", "z"}})) != record_id(parts, request({{"A", "x"}, {"B", "yz"}})));
    CHECK(record_id(parts, request({{"A", "x"}})) != record_id(parts, request({{"B", "x"}})));
    CHECK(record_id({{Kind::route, {}, false}}, request(), "ab", "c") !=
          record_id({{Kind::route, {}, false}}, request(), "a", "bc"));
}

TEST_CASE("host and path are normalized in a scope") {
    const std::vector<ScopePart> parts{{Kind::host, {}, false}, {Kind::path, {}, false}};
    auto equivalent = request({{"Host", "API.example.com:443"}});
    equivalent.target = "/v1/./p%61yments?x=1";
    CHECK(record_id(parts, request()) == record_id(parts, equivalent));
}

TEST_CASE("header names in a scope are case-insensitive") {
    CHECK(record_id({{Kind::header, "Authorization", false}}, request({{"authorization", "x"}})) ==
          record_id({{Kind::header, "AUTHORIZATION", false}}, request({{"Authorization", "x"}})));
}

TEST_CASE("keys can be scoped by client address or certificate") {
    const std::vector<ScopePart> by_address{{Kind::client_ip, {}, false}};
    const std::vector<ScopePart> by_certificate{{Kind::client_cert, {}, false}};
    const auto head = request();
    const auto id = [&](const std::vector<ScopePart>& parts, std::string_view address,
                        std::optional<std::string_view> certificate) {
        const auto scope = read_scope(parts, {"r", head, address, certificate});
        REQUIRE(scope.has_value());
        return make_record_id(*scope, "k");
    };
    CHECK(id(by_address, "192.0.2.7", {}) == id(by_address, "192.0.2.7", "subject:CN=a"));
    CHECK(id(by_address, "192.0.2.7", {}) != id(by_address, "192.0.2.8", {}));
    CHECK(id(by_certificate, "192.0.2.7", "subject:CN=a") == id(by_certificate, "192.0.2.8", "subject:CN=a"));
    CHECK(id(by_certificate, "192.0.2.7", "subject:CN=a") != id(by_certificate, "192.0.2.7", "subject:CN=b"));

    CHECK(read_scope(by_certificate, {"r", head, "192.0.2.7"}).error().message == "client_cert");
    CHECK(read_scope(by_address, {"r", head}).error().message == "client_ip");
    CHECK(read_scope({{Kind::client_cert, {}, true}}, {"r", head}).has_value());
}

TEST_CASE("scope part names match the configuration syntax") {
    CHECK(scope_part_name({Kind::route, {}, false}) == "route");
    CHECK(scope_part_name({Kind::jwt, "sub", false}) == "jwt:sub");
}

TEST_CASE("a host scope ignores case, port and a trailing dot") {
    const std::vector<ScopePart> parts{{Kind::host, {}, false}};
    const auto plain = record_id(parts, request());
    CHECK(record_id(parts, request({{"Host", "API.example.com."}})) == plain);
    CHECK(record_id(parts, request({{"Host", "api.example.com:8080"}})) == plain);
    CHECK(record_id(parts, request({{"Host", "other.example.com"}})) != plain);
}

TEST_CASE("keys can be scoped by a scalar JWT claim") {
    const boost::json::object claims{{"sub", "alice"}, {"tenant", 42},    {"root", true}, {"ratio", 0.5},
                                     {"empty", ""},    {"none", nullptr}, {"list", {1}},  {"map", {{"a", 1}}}};
    const auto head = request();
    ScopeSource source{"r", head};
    source.claims = &claims;
    const auto value = [&](const char* name) -> std::optional<std::string> {
        const auto scope = read_scope({{Kind::jwt, name, true}}, source);
        REQUIRE(scope.has_value());
        return scope->front().value;
    };
    CHECK(value("sub") == "alice");
    CHECK(value("tenant") == "42");
    CHECK(value("root") == "true");
    CHECK(value("ratio").has_value());
    for (const auto* absent : {"empty", "none", "Sub", "missing"}) {
        CAPTURE(absent);
        CHECK_FALSE(value(absent).has_value());
        CHECK(read_scope({{Kind::jwt, absent, false}}, source).error().message == std::string("jwt:").append(absent));
    }
}

TEST_CASE("a JWT claim that cannot distinguish clients is rejected even if it is optional") {
    const boost::json::object claims{{"list", {1, 2}}, {"map", {{"a", 1}}}, {"rounded", 1e20}};
    const auto head = request();
    ScopeSource source{"r", head};
    source.claims = &claims;
    const bool optional = GENERATE(false, true);
    for (const auto* name : {"list", "map", "rounded"})
        CHECK(read_scope({{Kind::jwt, name, optional}}, source).has_error());
}

TEST_CASE("a JWT scope requires a token unless it is optional") {
    const auto head = request();
    CHECK(read_scope({{Kind::jwt, "sub", false}}, {"r", head}).has_error());
    CHECK(read_scope({{Kind::jwt, "sub", true}}, {"r", head}).has_value());
}

TEST_CASE("an auth scope uses the authorization response and ignores client headers") {
    const auto head = request({{"X-Tenant", "spoofed"}});
    const Fields auth_headers{{"x-tenant", "acme"}, {"X-Empty", ""}};
    ScopeSource source{"r", head};
    CHECK(read_scope({{Kind::auth, "X-Tenant", false}}, source).error().message == "auth:X-Tenant");
    source.authorization = &auth_headers;
    CHECK(read_scope({{Kind::auth, "X-Tenant", false}}, source)->front().value == "acme");
    CHECK(read_scope({{Kind::auth, "X-Empty", false}}, source).has_error());
    CHECK(read_scope({{Kind::auth, "X-Other", false}}, source).has_error());
}

TEST_CASE("an auth:HEADER scope matches only while the authorization service returns the same header values") {
    const std::vector<ScopePart> parts{
        {Kind::route, {}, false}, {Kind::auth, "X-Tenant", false}, {Kind::auth, "X-Team", true}};
    const auto head = request();
    const Fields auth_headers{{"X-Tenant", "acme"}, {"X-User", "alice"}};
    ScopeSource source{"r", head};
    source.authorization = &auth_headers;
    const auto scope = *read_scope(parts, source);
    CHECK(auth_scope_matches(parts, scope, auth_headers));
    CHECK(auth_scope_matches(parts, scope, {{"x-tenant", "acme"}, {"X-User", "bob"}}));
    CHECK_FALSE(auth_scope_matches(parts, scope, {{"X-Tenant", "zebra"}}));
    CHECK_FALSE(auth_scope_matches(parts, scope, {{"X-User", "alice"}}));
    CHECK_FALSE(auth_scope_matches(parts, scope, {{"X-Tenant", "acme"}, {"X-Team", "red"}}));
}

TEST_CASE("a verified identity consists of the scope values that a client cannot choose") {
    const auto identity = [](Kind kind, const std::optional<std::string>& value) {
        const ScopePart part{kind, "name", true};
        return verified_identity({part}, {{scope_part_name(part), value}});
    };
    for (const auto kind : {Kind::jwt, Kind::client_cert, Kind::auth}) {
        CAPTURE(kind);
        CHECK(identity(kind, "alice") != identity(kind, "bob"));
        CHECK(identity(kind, std::nullopt).empty());
    }
    for (const auto kind : {Kind::header, Kind::cookie, Kind::caller, Kind::host, Kind::client_ip}) {
        CAPTURE(kind);
        CHECK(identity(kind, "alice").empty());
    }
}

TEST_CASE("the audience of a token does not tell its users apart") {
    const auto mixes = [](const std::string& claim) {
        Policy policy;
        policy.scope = {{Kind::caller, {}, true}, {Kind::jwt, claim, false}};
        return mixes_users(policy, {{"caller", "jwt:issuer#"}, {"jwt:" + claim, "value"}});
    };
    CHECK(mixes("aud"));
    CHECK(mixes("iss"));
    CHECK_FALSE(mixes("email"));
}

}  // namespace record_scope_test
