// GET /v1/policies describes each route's idempotency policy.

#include "admin/policies.hpp"

#include <boost/json/parse.hpp>

#include "core/policy/problem.hpp"
#include "support/catch.hpp"

namespace policies_test {

using namespace oncegate;
namespace json = boost::json;
using core::KeyLocation;
using core::KeyRule;

namespace {

constexpr std::string_view page_url = "/.well-known/idempotency";

config::Config make_config(const std::function<void(config::Route&)>& adjust = {}) {
    config::Config config;
    config.server.limits.request_body = 16U << 20;
    config::Route pay;
    pay.name = "pay <all>";
    pay.enforced_methods = {"POST"};
    pay.policy.emplace();
    pay.policy->scope = {{core::ScopePart::Kind::route, {}, false},
                         {core::ScopePart::Kind::header, "Authorization", true}};
    pay.policy->key.syntax = core::KeySyntax::any;
    pay.policy->ttl = std::chrono::hours(72);
    if (adjust) adjust(pay);
    config.routes.push_back(pay);
    config::Route plain;
    plain.name = "plain";
    config.routes.push_back(plain);
    return config;
}

json::object only_route(const config::Config& config) {
    const auto page = json::parse(admin::policies_json(config)).as_object();
    REQUIRE(page.at("routes").as_array().size() == 1);
    return page.at("routes").as_array()[0].as_object();
}

}  // namespace

TEST_CASE("the list of policies has keyed routes and omits pass-through routes") {
    const auto route = only_route(make_config());
    const auto expected = json::parse(R"({
        "route": "pay <all>", "mode": "enforce", "host": null, "path": "/**", "headers": [], "methods": ["POST"],
        "documentation": "/.well-known/idempotency",
        "key": {"from": [["header:Idempotency-Key"]], "required": true, "syntax": "any",
                "min_length": 1, "max_length": 255, "pattern": null, "reject_personal_data": false,
                "ignore_uuid_case": false},
        "scope": ["route", "header:Authorization?"],
        "fingerprint": {"include": ["method", "host", "path", "query", "header:Content-Type?", "operation", "body"],
                        "body": "auto",
                        "ignore": [], "mismatch_status": 422},
        "in_flight": {"action": "reject", "wait_ms": 0, "retry_after_ms": 1000},
        "unknown_outcome": "hold",
        "delivery": "sync", "accepted_status": null, "background_retry": false, "request_body_limit": 16777216,
        "signature_header": null,
        "record": {"free_statuses": "307, 308, 401, 403, 407, 409, 419, 421, 423, 425, 429, 408?, 503?, 529?",
                   "unknown_statuses": "502, 504, 520, 522, 524", "upstream_decides": false,
                   "body_limit": 67108864, "respect_no_store": false},
        "replay": {"mode": "stored", "marker": "Idempotent-Replayed", "date": "original"},
        "ttl_ms": 259200000, "after_ttl": "execute", "tombstone_ms": 0, "store_down": "reject",
        "status_endpoint": false, "errors": {}})");
    CHECK(json::value(route) == expected);
}

TEST_CASE("the list of policies has the limits and every problem type") {
    auto config = make_config();
    config.server.limits.request_body = 1234;
    const auto page = json::parse(admin::policies_json(config)).as_object();
    CHECK(page.at("limits").at("request_body").as_int64() == 1234);
    const auto& problems = page.at("problems").as_array();
    REQUIRE(problems.size() == core::all_problem_kinds().size());
    for (std::size_t i = 0; i < problems.size(); ++i) {
        const auto kind = core::all_problem_kinds()[i];
        CHECK(problems[i].at("type").as_string() ==
              std::string(page_url).append("#").append(core::fragment(kind)).c_str());
        CHECK(problems[i].at("status").as_int64() == core::default_status(kind));
        CHECK(problems[i].at("explanation").as_string() == core::explanation(kind));
    }
}

TEST_CASE("the list of policies has all key sources") {
    const auto config = make_config([](config::Route& route) {
        auto& key = route.policy->key;
        key.from = {{{KeyLocation::Kind::header, "ce-source"}, {KeyLocation::Kind::header, "ce-id"}},
                    {{KeyLocation::Kind::json, "/id"}},
                    {{KeyLocation::Kind::query, "ClientToken"}},
                    {{KeyLocation::Kind::form, "token"}}};
        key.required = false;
        key.reject_personal_data = true;
        key.pattern_text = "[a-z<]+";
    });
    const auto key = only_route(config).at("key").as_object();
    CHECK(
        key.at("from") ==
        json::parse(R"([["header:ce-source", "header:ce-id"], ["json:/id"], ["query:ClientToken"], ["form:token"]])"));
    CHECK(key.at("required").as_bool() == false);
    CHECK(key.at("pattern").as_string() == "[a-z<]+");
    CHECK(key.at("reject_personal_data").as_bool());
}

TEST_CASE("the list of policies describes the fingerprint") {
    const auto json_body = make_config([](config::Route& route) {
        auto& rule = route.policy->fingerprint;
        rule.include = {{core::FingerprintPart::Kind::json, "/amount", false},
                        {core::FingerprintPart::Kind::body, {}, false}};
        rule.body = core::BodyComparison::json;
        rule.ignore = {"/metadata/sent_at"};
        rule.mismatch_status = 409;
    });
    CHECK(only_route(json_body).at("fingerprint") ==
          json::parse(R"({"include": ["json:/amount", "body"], "body": "json", "ignore": ["/metadata/sent_at"],
                          "mismatch_status": 409})"));
    const auto off = make_config([](config::Route& route) { route.policy->fingerprint.off = true; });
    CHECK(only_route(off).at("fingerprint").is_null());
}

TEST_CASE("the list of policies describes asynchronous delivery and background retries") {
    const auto config = make_config([](config::Route& route) {
        route.policy->delivery = core::Delivery::async;
        route.policy->completer.emplace();
    });
    CHECK(only_route(config).at("delivery").as_string() == "async");
    CHECK(only_route(config).at("accepted_status").as_int64() == 202);
    CHECK(only_route(config).at("request_body_limit").as_int64() == 8 << 20);
    const auto completer = make_config([](config::Route& route) {
        route.policy->unknown_outcome = core::UnknownOutcomeRule::retry;
        route.policy->completer.emplace();
    });
    CHECK(only_route(completer).at("background_retry").as_bool());
}

TEST_CASE("the list of policies marks observed routes and omits disabled routes") {
    const auto observed = make_config([](config::Route& route) { route.policy->mode = core::Mode::observe; });
    CHECK(only_route(observed).at("mode").as_string() == "observe");
    const auto off = make_config([](config::Route& route) { route.policy->mode = core::Mode::off; });
    CHECK(json::parse(admin::policies_json(off)).at("routes").as_array().empty());
}

TEST_CASE("the list of policies describes expiry, waiting, store outages and error formats") {
    const auto config = make_config([](config::Route& route) {
        auto& policy = *route.policy;
        policy.after_ttl = core::AfterTtl::reject;
        policy.tombstone = std::chrono::hours(48);
        policy.in_flight.action = core::InFlightRule::Action::wait;
        policy.in_flight.wait = std::chrono::milliseconds(200);
        policy.store_down = core::StoreDown::pass;
        policy.unknown_outcome = core::UnknownOutcomeRule::retry;
        policy.replay.mode = core::ReplayRule::Content::refresh;
        policy.errors = {{core::ProblemKind::key_missing, {"application/vnd.api+json", "{}"}}};
        policy.documentation = "https://docs.example/idem?a&b";
    });
    const auto route = only_route(config);
    CHECK(route.at("after_ttl").as_string() == "reject");
    CHECK(route.at("tombstone_ms").as_int64() == 48LL * 3600 * 1000);
    CHECK(route.at("in_flight").at("wait_ms").as_int64() == 200);
    CHECK(route.at("store_down").as_string() == "pass");
    CHECK(route.at("unknown_outcome").as_string() == "retry");
    CHECK(route.at("replay").at("mode").as_string() == "refresh");
    CHECK(route.at("errors") == json::parse(R"({"key-missing": "application/vnd.api+json"})"));
    CHECK(route.at("documentation").as_string() == "https://docs.example/idem?a&b");
}

TEST_CASE("the list of policies does not reveal upstream or store details") {
    auto config = make_config([](config::Route& route) {
        route.host.kind = config::HostRule::Kind::name;
        route.host.name = "secret-host.internal";
    });
    config::Upstream upstream;
    upstream.name = "secret-upstream";
    base::Endpoint server;
    server.host = "secret-server.internal";
    server.authority = "secret-server.internal:9000";
    upstream.servers.push_back(server);
    config.upstreams.push_back(upstream);
    config.store.url = "postgresql://secret-user@secret-db/x";
    CHECK(admin::policies_json(config).find("secret") == std::string::npos);
}

}  // namespace policies_test
