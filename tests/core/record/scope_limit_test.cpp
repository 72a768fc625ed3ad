// Tests which requests are counted together for `max_in_flight_per_scope`.

#include "core/record/scope_limit.hpp"

#include "support/catch.hpp"

namespace record_scope_limit_test {

using namespace oncegate;
using namespace oncegate::core;

namespace {

/// A request for an upstream with a pool of 100 connections.
struct Request {
    std::string tenant = "a";
    std::string token = "Bearer a";
    std::string route = "orders";
    std::string upstream = "api";
    std::optional<std::size_t> setting = std::nullopt;
    Delivery delivery = Delivery::sync;
    KeyClass key_class = KeyClass::random;
    std::string cookie = "session=a";
};

std::optional<ScopeLimit> limit_of(const Request& request) {
    Policy policy;
    policy.scope = {{ScopePart::Kind::route, ""}, {ScopePart::Kind::header, "X-Tenant", true}};
    policy.max_in_flight_per_scope = request.setting;
    policy.delivery = request.delivery;
    http::RequestHead head{"POST", "/", http::HttpVersion::http11, {{"Authorization", request.token}}};
    if (!request.tenant.empty()) head.fields.add("X-Tenant", request.tenant);
    head.fields.add("Cookie", request.cookie);
    policy.credentials.trusts_access_key_id = true;
    const auto scope = read_scope(policy.scope, {request.route, head}).value();
    const auto caller = read_caller({policy, head, "8e03978e-40d5-43e8-bc93-6894a57f9324"}, scope, request.key_class);
    return scope_limit(caller, request.upstream, 100);
}

std::uint64_t group_of(const Request& request) { return limit_of(request).value().group; }

}  // namespace

TEST_CASE("the automatic scope limit gives each caller half of a pool across all routes") {
    CHECK(limit_of({}).value().requests == 50);
    CHECK(group_of({}) == group_of({.route = "refunds"}));
    CHECK(group_of({}) != group_of({.tenant = "b"}));
    CHECK(group_of({}) != group_of({.upstream = "billing"}));
    CHECK_FALSE(limit_of({.tenant = ""}));
}

TEST_CASE("a configured scope limit applies to each scope, including that of anonymous callers") {
    CHECK(limit_of({.tenant = "", .setting = 3}).value().requests == 3);
    CHECK(group_of({.setting = 3}) != group_of({.route = "refunds", .setting = 3}));
}

TEST_CASE("requests in one scope are counted separately for each configured limit") {
    CHECK(group_of({.setting = 3}) != group_of({.setting = 100}));
}

TEST_CASE("a client cannot exhaust the limit of a tenant by sending its name") {
    CHECK(group_of({}) != group_of({.token = "Bearer forged"}));
    CHECK(group_of({.setting = 3}) != group_of({.token = "Bearer forged", .setting = 3}));
}

TEST_CASE("the class of a key does not change which requests are counted together") {
    for (const auto* cookie : {"session=a", "session=a; theme=dark", "session=a; abcdefghijklmnopqrstuv=="})
        CHECK(group_of({}) == group_of({.key_class = KeyClass::guessable, .cookie = cookie}));
    CHECK(group_of({}) != group_of({.cookie = "session=b"}));
}

TEST_CASE("a client cannot exhaust the limit of a caller by sending its access key ID") {
    const std::string prefix = "AWS4-HMAC-SHA256 Credential=AKID/20260101, Signature=";
    CHECK(group_of({.token = prefix + "1"}) != group_of({.token = prefix + "2"}));
}

TEST_CASE("no scope limit applies if it is off or delivery is asynchronous") {
    CHECK_FALSE(limit_of({.setting = 0}));
    CHECK_FALSE(limit_of({.delivery = Delivery::async}));
}

}  // namespace record_scope_limit_test
