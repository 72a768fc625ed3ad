// Tests the rules under "Route settings" in src/server/README.md, without a store.

#include "routing/change_plan.hpp"

#include "routing/route_changes.hpp"

namespace change_plan_test {

using namespace route_changes;
using namespace oncegate;
using core::State;
using routing::SearchResult;

namespace {

using Ids = std::set<std::string>;
using States = std::vector<State>;

std::string orders(const std::string& policy = "scope: [route]") {
    return keyed(policy, "name: orders", "path: /orders");
}

routing::RecordSearch only_search(const Rows& rows, const Routes& next) {
    const auto plan = plan_for(rows, configured(next));
    REQUIRE(plan.searches.size() == 1);
    return plan.searches.front();
}

bool warns(const routing::RouteVerdict& verdict, const std::string& text) {
    return verdict.warnings.size() == 1 && verdict.warnings.begin()->find(text) != std::string::npos;
}

}  // namespace

TEST_CASE("unchanged routes need no search for records") {
    const Routes routes{keyed(), orders()};
    const auto plan = plan_for(rows_of(routes), configured(routes));
    REQUIRE(plan.searches.empty());
    const auto verdict = decide_change(plan, {});
    CHECK(verdict.conflicts.empty());
    CHECK(verdict.warnings.empty());
    CHECK(verdict.rows == rows_of(routes));
}

TEST_CASE("a changed scope is accepted only if the search ends without a record") {
    const Routes next{keyed("scope: [route, method]")};
    const auto plan = plan_for(rows_of({keyed()}), configured(next));
    const auto found = decide_change(plan, {SearchResult::found});
    CHECK(found.refusal.starts_with("route 'pay' has unexpired keys"));
    CHECK(found.prevents_readiness);
    const auto timed_out = decide_change(plan, {SearchResult::timed_out});
    CHECK(timed_out.refusal.starts_with("route 'pay' may have unexpired keys"));
    CHECK(timed_out.prevents_readiness);
    const auto none = decide_change(plan, {SearchResult::none});
    CHECK(none.refusal.empty());
    CHECK(none.conflicts.empty());
    CHECK(none.rows == rows_of(next));
}

TEST_CASE("the search covers every route that may have written to the scope") {
    CHECK(only_search(rows_of({keyed(), orders()}), {keyed("scope: [route, host]"), orders()}).route_ids == Ids{"pay"});

    const Routes next{keyed(), orders()};
    auto rows = rows_of({keyed("ttl: 1h"), orders()});
    CHECK(only_search(rows, next).route_ids == Ids{"pay"});
    SECTION("a route with the same scope") {
        rows["orders"] = rows_of({keyed("ttl: 1h", "name: orders", "path: /old")}).at("orders");
    }
    SECTION("a renamed route") { rows["orders"] = "[]"; }
    SECTION("a reused ID") {
        rows["orders"] = "[]";
        rows = verdict_with_records(rows, {keyed("ttl: 1h"), orders()}).rows;
    }
    CHECK(only_search(rows, next).route_ids == Ids{"orders", "pay"});
}

TEST_CASE("the search covers the states in which a record needs its route") {
    const auto after_rename = [](const std::string& policy) {
        return only_search(rows_of({keyed(policy)}), {keyed(policy, "name: new")}).states;
    };
    CHECK(after_rename("receipts: true, completer: { after: 1m }") == States{State::in_flight, State::unknown});
    States states{State::in_flight, State::unknown, State::completed, State::not_replayable};
    CHECK(after_rename("scope: [route]") == states);
    states.push_back(State::tombstone);
    CHECK(after_rename("scope: [route], after_ttl: reject, tombstone: 30d") == states);
}

TEST_CASE("a permitted change becomes a conflict while another change prevents readiness") {
    const auto rows = rows_of({orders(), keyed()});
    auto next = configured({orders("scope: [route, method]"), keyed("scope: [route, method]")});
    const auto plan = plan_for(rows, next);
    const auto without_records = decide_change(plan, {SearchResult::none, SearchResult::found});
    CHECK(without_records.conflicts.size() == 2);
    CHECK(without_records.refusal.starts_with("route 'pay'"));

    next.store.abandon_keys.insert(plan.changes.at(0).change.acknowledgment);
    const auto acknowledged = plan_for(rows, next);
    REQUIRE(acknowledged.searches.size() == 1);
    const auto unready = decide_change(acknowledged, {SearchResult::found});
    CHECK(unready.conflicts.size() == 2);
    CHECK(unready.warnings.empty());
    const auto ready = decide_change(acknowledged, {SearchResult::none});
    CHECK(ready.conflicts.empty());
    CHECK(warns(ready, "store.abandon_keys permits the change orders@"));
}

TEST_CASE("the conflict of a removed route does not prevent readiness") {
    const auto all = keyed("scope: [route]", "name: all", "path: /**");
    const auto verdict = verdict_with_records(rows_of({keyed(), all}), {all});
    CHECK(verdict.conflicts.size() == 1);
    CHECK(!verdict.prevents_readiness);
}

TEST_CASE("after a refused rename, a restart is still unready and a rollback has no conflict") {
    const Routes renamed{keyed("scope: [route]", "name: new")};
    const auto rows = verdict_with_records(rows_of({keyed()}), renamed).rows;
    CHECK(verdict_with_records(rows, renamed).prevents_readiness);
    CHECK(verdict_with_records(rows, {keyed()}).conflicts.empty());
}

TEST_CASE("the row of a route is emptied once another route finds its records") {
    const auto verdict = verdict_with_records(rows_of({keyed("ttl: 1h")}), {keyed("ttl: 1h", "name: new")});
    CHECK(verdict.rows.at("pay") == "[]");
    CHECK(warns(verdict, "another service needs its own store.schema"));
}

TEST_CASE("the row of a route is not replaced while some of its requests are only observed") {
    const auto observed = keyed("scope: [route], mode: observe", "name: part", "path: /pay/a");
    CHECK(verdict_with_records(rows_of({keyed()}), {observed, keyed()}).rows.empty());
}

TEST_CASE("an unreadable row is replaced only if no route has records") {
    const Rows rows{{"pay", "{}"}};
    CHECK(only_search(rows, {keyed()}).route_ids == Ids{""});
    const auto plan = plan_for(rows, configured({keyed()}));
    const auto refused = decide_change(plan, {SearchResult::found});
    CHECK(refused.prevents_readiness);
    CHECK(refused.rows.empty());
    CHECK(decide_change(plan, {SearchResult::none}).rows == rows_of({keyed()}));
}

}  // namespace change_plan_test
