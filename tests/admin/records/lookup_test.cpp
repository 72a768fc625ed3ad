// Tests that a scope and key entered by an operator yield the same record ID as the original request.

#include "admin/records/lookup.hpp"

#include <boost/json/parse.hpp>

#include "core/key/key.hpp"
#include "routing/selection.hpp"
#include "support/catch.hpp"

namespace records_lookup_test {

using namespace oncegate;
using core::ScopePart;
using Kind = core::ScopePart::Kind;

namespace {

config::Route route_with(std::vector<ScopePart> scope) {
    config::Route route;
    route.name = "pay";
    route.enforced_methods = {"POST"};
    route.policy.emplace();
    route.policy->scope = std::move(scope);
    return route;
}

http::RequestHead request() {
    http::RequestHead head;
    head.method = "POST";
    head.target = "/v1//payments/./%41?x=1";
    head.fields = {{"Host", "API.example.com:8080"}, {"Authorization", "Bearer a"}, {"X-Org", "7"}};
    return head;
}

}  // namespace

TEST_CASE("an operator-supplied scope is normalized like the scope of a request") {
    const auto route = route_with({{Kind::route, "", false},
                                   {Kind::method, "", false},
                                   {Kind::host, "", false},
                                   {Kind::path, "", false},
                                   {Kind::header, "Authorization", false},
                                   {Kind::header, "X-Missing", true},
                                   {Kind::client_ip, "", false},
                                   {Kind::jwt, "org", false}});
    const auto head = request();
    const boost::json::object claims{{"org", 7}};
    core::ScopeSource source{route.name, head, "2001:db8::1"};
    source.claims = &claims;
    const auto expected = routing::canonical_scope(route, head, *core::read_scope(route.policy->scope, source));
    REQUIRE(expected.has_value());
    const auto omitted = admin::read_scope(route, nullptr);
    CHECK(omitted.has_error());
    const auto input = boost::json::parse(R"({"host": "api.EXAMPLE.com", "path": "/v1/payments/A", "jwt:org": 7,
        "HEADER:authorization": " Bearer a ", "client_ip": "2001:DB8:0::1"})");
    const auto scope = admin::read_scope(route, &input);
    REQUIRE(scope.has_value());
    CHECK(core::make_record_id(*scope, "k") == core::make_record_id(*expected, "k"));
    CHECK(core::scope_prefix(*scope) == core::scope_prefix(*expected));
}

TEST_CASE("an invalid scope is rejected without echoing its values") {
    const auto route = route_with({{Kind::route, "", false}, {Kind::header, "Authorization", false}});
    for (const auto* text : {"{}", R"({"header:Authorization": ""})", R"({"header:Authorization": null})",
                             R"({"header:Authorization": "secret", "header:X": "1"})",
                             R"({"header:Authorization": ["secret"]})", R"("secret")"}) {
        const auto input = boost::json::parse(text);
        const auto scope = admin::read_scope(route, &input);
        INFO(text);
        REQUIRE(scope.has_error());
        CHECK(scope.error().message.find("secret") == std::string::npos);
    }
}

TEST_CASE("an optional scope part may be omitted when looking up a record but not when erasing records") {
    const auto route = route_with({{Kind::route, "", false}, {Kind::header, "Authorization", true}});
    const auto absent = admin::read_scope(route, nullptr);
    REQUIRE(absent.has_value());
    const auto omitted = admin::read_scope(route, nullptr, admin::MissingPart::rejected);
    REQUIRE(omitted.has_error());
    CHECK(omitted.error().message.find("header:Authorization") != std::string::npos);
    for (const auto* text : {R"({"header:Authorization": ""})", R"({"header:Authorization": null})"}) {
        const auto input = boost::json::parse(text);
        const auto scope = admin::read_scope(route, &input, admin::MissingPart::rejected);
        REQUIRE(scope.has_value());
        CHECK(core::scope_prefix(*scope) == core::scope_prefix(*absent));
    }
}

TEST_CASE("a lookup accepts quoted, unquoted and compound keys") {
    core::KeyRule rule;
    rule.max_length = 2;  // ignored, because the record may predate this limit
    const auto key = [&](const char* json) { return admin::read_key(rule, boost::json::parse(json)); };
    for (const auto syntax : {core::KeySyntax::string, core::KeySyntax::bare, core::KeySyntax::any}) {
        rule.syntax = syntax;
        CHECK(key(R"("abc")") == "abc");
        CHECK(key(R"("\"abc\"")") == "abc");
    }
    CHECK(key(R"(["abc", "1"])") == core::join_key({"abc", "1"}));
    CHECK(core::key_parts(*key(R"(["abc", "1"])")) == std::vector<std::string_view>{"abc", "1"});
    CHECK_FALSE(key("7"));
    CHECK_FALSE(key("[]"));
    CHECK_FALSE(key("[7]"));
    rule.ignore_uuid_case = true;
    CHECK(key(R"("8E03978E-40D5-43E8-BC93-6894A57F9324")") == "8e03978e-40d5-43e8-bc93-6894a57f9324");
}

TEST_CASE("a record ID must have 64 hexadecimal digits") {
    const auto read_id = [](std::string_view text) { return base::from_hex<core::RecordId>(text); };
    const std::string hex(64, 'a');
    REQUIRE(read_id(hex));
    CHECK(base::to_hex(*read_id(hex)) == hex);
    CHECK(read_id(std::string(64, 'A')) == read_id(hex));
    for (const auto& invalid : {std::string(63, 'a'), std::string(65, 'a'), std::string(63, 'a') + "g",
                                "-1" + std::string(62, 'a'), std::string(), " " + std::string(63, 'a')}) {
        CHECK_FALSE(read_id(invalid));
    }
}

}  // namespace records_lookup_test
