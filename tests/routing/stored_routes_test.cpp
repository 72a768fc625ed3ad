// Pins the rows of the table `routes` and the codes of `store.abandon_keys`. Oncegate 1.0.0 produced the expected
// values. Existing stores and configuration files contain such values, so never update them.

#include "routing/stored_routes.hpp"

#include "routing/route_changes.hpp"

namespace stored_routes_test {

using namespace route_changes;
using namespace oncegate;

namespace {

const std::string plain_row =
    R"([{"match":{"host":"","methods":[],"path":"/pay/**","headers":{},"exact_path":false},"earlier":[],)"
    R"("methods":["POST","PATCH"],"key_sources":["header:idempotency-key"],"settings":{"id":"pay",)"
    R"("key.ignore_uuid_case":"false","scope":"[route]"},"access_rules":[],"scope_has_route":true,)"
    R"("scope_has_path":false,"keeps_tombstones":false}])";

const std::string provisional_row =
    R"([{"match":{"host":"","methods":[],"path":"/pay/**","headers":{},"exact_path":false},)"
    R"("earlier":[{"host":"","methods":["POST","PATCH"],"path":"/pay/**","headers":{},"exact_path":false}],)"
    R"("methods":["POST","PATCH"],"key_sources":["header:idempotency-key"],"settings":{"id":"new",)"
    R"("key.ignore_uuid_case":"false","provisional":"true","scope":"[route]"},"access_rules":[],)"
    R"("scope_has_route":true,"scope_has_path":false,"keeps_tombstones":false}])";

const std::string reused_row =
    R"([{"match":{"host":"","methods":[],"path":"/pay/**","headers":{},"exact_path":false},"earlier":[],)"
    R"("methods":["POST","PATCH"],"key_sources":["header:idempotency-key"],"settings":{"completer":"true",)"
    R"("id":"pay","key.ignore_uuid_case":"false","reused":"true","scope":"[caller]",)"
    R"("the scope of random keys":"without caller"},"access_rules":[],"scope_has_route":false,)"
    R"("scope_has_path":false,"keeps_tombstones":false}])";

const std::string detailed_row =
    R"([{"match":{"host":"a.example","methods":["POST"],"path":"/pay/**",)"
    R"("headers":{"x-a":"26a1ea91fbf145278601c8daae9e519952e97b4a5a2f859af773d00628f9ef7c"},)"
    R"("exact_path":false},"earlier":[{"host":"","methods":[],"path":"/pay/open","headers":{},)"
    R"("exact_path":false}],"methods":["POST"],"key_sources":["header:ce-id","signed_content"],)"
    R"("settings":{"id":"pay","jwt.header":"authorization","key.ignore_uuid_case":"false",)"
    R"("key.syntax":"bare or any","scope":"[route, path, client_ip, jwt:sub]",)"
    R"("server.listeners[].proxy_protocol":"false","server.trusted_proxies":"[]",)"
    R"("signature":"fb54e263c720b768a635e0ad7a211f58555bb7fb3e5aa9c05081b9847b46125a"},)"
    R"("access_rules":["jwt.issuer: [a]","signature"],"scope_has_route":true,"scope_has_path":true,)"
    R"("keeps_tombstones":true}])";

Rows pay_row(const std::string& text) { return {{"pay", text}}; }

std::string code_for(const std::string& row, const config::Config& next) {
    return plan_for(pay_row(row), next).changes.at(0).change.acknowledgment;
}

}  // namespace

TEST_CASE("the settings of a route are stored as in 1.0.0") {
    CHECK(rows_of({keyed()}).at("pay") == plain_row);
    const auto detailed = keyed(
        "scope: [route, path, client_ip, 'jwt:sub'], after_ttl: reject, tombstone: 30d, "
        "key: { from: { any: ['header:ce-id', signed_content] }, syntax: any }",
        "name: pay, jwt: { keys: /dev/null, issuer: a, audience: b, algorithms: [ES256] }, "
        "signature: { scheme: github, secret_file: /dev/null }",
        "host: a.example, path: /pay/**, methods: [POST], headers: { X-A: b }");
    CHECK(rows_of({"name: open, match: { path: /pay/open }", detailed}).at("pay") == detailed_row);
}

TEST_CASE("the flags of a route are stored as in 1.0.0") {
    const auto renamed = verdict_with_records(pay_row(plain_row), {keyed("scope: [route]", "name: new")});
    CHECK(renamed.rows.at("new") == provisional_row);
    const auto reused = verdict_with_records(pay_row("[]"), {keyed("receipts: true, completer: { after: 1m }")});
    CHECK(reused.rows.at("pay") == reused_row);
}

TEST_CASE("every setting in a row of 1.0.0 is known and is written back unchanged") {
    for (const auto& row : {plain_row, provisional_row, reused_row, detailed_row}) {
        const auto routes = routing::decode_identities("pay", row);
        CHECK(routes.at(0).unknown_settings.empty());
        CHECK(routing::encode_identities(routes).at("pay") == row);
    }
}

TEST_CASE("an unknown stored setting is not compared, and is retained during a conflict") {
    auto row = plain_row;
    row.insert(row.find(R"("scope":)"), R"("later":"x",)");
    const auto accepted = verdict_with_records(pay_row(row), {keyed()});
    CHECK(accepted.refusal.empty());
    CHECK(accepted.rows.at("pay") == plain_row);
    const auto refused = verdict_with_records(pay_row(row), {keyed("scope: [route]", "name: new")});
    CHECK(refused.rows.at("pay") == row);
}

TEST_CASE("an option that an earlier release did not store is compared as its implied value") {
    const std::string option = R"("key.ignore_uuid_case":"false",)";
    auto row = plain_row;
    row.erase(row.find(option), option.size());
    CHECK(verdict_with_records(pay_row(row), {keyed()}).refusal.empty());
    const auto enabled = keyed("scope: [route], key: { ignore_uuid_case: true }");
    const auto refusal = verdict_with_records(pay_row(row), {enabled}).refusal;
    CHECK(refusal.find("key.ignore_uuid_case (true, not false)") != std::string::npos);
}

TEST_CASE("a stored route without settings is unreadable") {
    auto row = plain_row;
    const auto first = row.find(R"("id":)");
    row.erase(first, row.find('}', first) - first);
    CHECK(routing::decode_identities("pay", row).front().is_unreadable);
}

TEST_CASE("acknowledgment codes are those of 1.0.0") {
    const auto renamed = keyed("scope: [route]", "name: new");
    const auto part = keyed("scope: [route, method]", "name: pay", "path: /pay/a");
    CHECK(code_for(plain_row, configured({renamed})) == "pay@7a48ef30069b");
    CHECK(code_for(plain_row, configured({keyed("scope: [route, method]")})) == "pay@c4e5948a5a7b");
    CHECK(code_for(plain_row, configured({part, renamed})) == "pay@1b1962541244");
    CHECK(code_for("{}", configured({keyed()})) == "pay@54e18220003b");
}

TEST_CASE("the acknowledgment code for many changed settings is that of 1.0.0") {
    const auto route = keyed(
        "scope: [route, client_ip, 'jwt:sub'], "
        "key: { from: { any: ['header:ce-source', signed_content] }, syntax: string, ignore_uuid_case: true }",
        "name: new, jwt: { keys: /dev/null, issuer: a, audience: b, algorithms: [ES256], header: X-Token }, "
        "signature: { scheme: slack, secret_file: /dev/null }",
        "path: /pay/**, exact: path");
    auto next = configured({route}, ", trusted_proxies: [10.0.0.0/8]");
    next.server.listeners.at(0).proxy_protocol = true;
    CHECK(code_for(detailed_row, next) == "pay@259468ed790c");
}

TEST_CASE("a reworded refusal keeps the acknowledgment code of 1.0.0") {
    const auto events = keyed("preset: webhook, scope: [caller], key: { from: 'header:Idempotency-Key' }");
    const auto plan = plan_for(rows_of({keyed("scope: [caller]")}), configured({events}));
    const auto& change = plan.changes.at(0).change;
    CHECK(change.refusal == "POST /pay would use a different scope for random keys (with caller, not without caller)");
    CHECK(change.acknowledgment == "pay@b219ffa057ba");
}

}  // namespace stored_routes_test
