// People name a record by what the client sent: the id must be the one that the proxy made of the request.

#include "admin/records/lookup.hpp"

#include <boost/json/parse.hpp>

#include "core/key/key.hpp"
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

TEST_CASE("a scope that is said is the scope of the request", "[R34][R67]") {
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
    const auto read = core::read_scope(route.policy->scope, source);
    const auto said = admin::read_scope(route, nullptr);
    CHECK(said.has_error());
    const auto given = boost::json::parse(R"({"host": "api.EXAMPLE.com", "path": "/v1/payments/A", "jwt:org": 7,
        "HEADER:authorization": " Bearer a ", "client_ip": "2001:DB8:0::1"})");
    const auto named = admin::read_scope(route, &given);
    REQUIRE(named.has_value());
    CHECK(core::make_record_id(*named, "k") == core::make_record_id(*read, "k"));
    CHECK(core::prefix_of(*named) == core::prefix_of(*read));
}

TEST_CASE("a scope that lacks a part, or has one too many, is refused without its values", "[R67]") {
    const auto route = route_with({{Kind::route, "", false}, {Kind::header, "Authorization", false}});
    for (const auto* text : {"{}", R"({"header:Authorization": ""})", R"({"header:Authorization": null})",
                             R"({"header:Authorization": "secret", "header:X": "1"})",
                             R"({"header:Authorization": ["secret"]})", R"("secret")"}) {
        const auto given = boost::json::parse(text);
        const auto named = admin::read_scope(route, &given);
        INFO(text);
        REQUIRE(named.has_error());
        CHECK(named.error().message.find("secret") == std::string::npos);
    }
}

TEST_CASE("what may be absent is absent for one record, and must be said where all of a scope are meant",
          "[R34][R67]") {
    const auto route = route_with({{Kind::route, "", false}, {Kind::header, "Authorization", true}});
    const auto absent = admin::read_scope(route, nullptr);
    REQUIRE(absent.has_value());
    const auto unsaid = admin::read_scope(route, nullptr, admin::MissingPart::rejected);
    REQUIRE(unsaid.has_error());
    CHECK(unsaid.error().message.find("header:Authorization") != std::string::npos);
    for (const auto* text : {R"({"header:Authorization": ""})", R"({"header:Authorization": null})"}) {
        const auto given = boost::json::parse(text);
        const auto said = admin::read_scope(route, &given, admin::MissingPart::rejected);
        REQUIRE(said.has_value());
        CHECK(core::prefix_of(*said) == core::prefix_of(*absent));
    }
}

TEST_CASE("a key can be said as it was sent or as it was read", "[R67]") {
    core::KeyRule rule;
    rule.max_length = 2;  // of today; the record is of another day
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

TEST_CASE("an id has 64 hexadecimal digits") {
    const std::string hex(64, 'a');
    REQUIRE(admin::read_id(hex));
    CHECK(base::to_hex(*admin::read_id(hex)) == hex);
    CHECK(admin::read_id(std::string(64, 'A')) == admin::read_id(hex));
    for (const auto& wrong : {std::string(63, 'a'), std::string(65, 'a'), std::string(63, 'a') + "g",
                              "-1" + std::string(62, 'a'), std::string(), " " + std::string(63, 'a')}) {
        CHECK_FALSE(admin::read_id(wrong));
    }
}

}  // namespace records_lookup_test
