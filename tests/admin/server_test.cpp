// What the admin listener says of the program, and to whom.

#include "admin/fixture.hpp"
#include "support/catch.hpp"

namespace server_test {

using namespace oncegate;
using test::Desk;

TEST_CASE("a live process is healthy, and ready only without reasons against it") {
    Desk desk;
    CHECK(desk.ask("GET", "/healthz").status == 200);
    CHECK(desk.ask("HEAD", "/readyz").status == 200);
    desk.status.reasons = {"store: away", "draining"};
    CHECK(desk.ask("GET", "/healthz").status == 200);
    const auto answer = desk.ask("GET", "/readyz");
    CHECK(answer.status == 503);
    CHECK(answer.body == R"({"ready":false,"reasons":["store: away","draining"]})");
}

TEST_CASE("metrics are Prometheus text with the names of the contract") {
    Desk desk;
    auto& metrics = desk.metrics;
    metrics.upstream("target");
    metrics.route("pay").requests[telemetry::Outcome::replayed].observe(std::chrono::milliseconds(3));
    metrics.operation_done("claim", std::chrono::milliseconds(1));
    metrics.batch_done(2, {3, 1});
    const auto answer = desk.ask("GET", "/metrics");
    CHECK(answer.status == 200);
    CHECK(answer.content_type == "text/plain; version=0.0.4; charset=utf-8");
    for (const auto* line :
         {"oncegate_requests_total{outcome=\"replayed\",route=\"pay\"} 1", "oncegate_build_info{version=\"1.2.3\"} 1",
          "oncegate_request_duration_seconds_count{outcome=\"replayed\",route=\"pay\"} 1",
          "oncegate_store_duration_seconds_count{operation=\"claim\"} 1", "oncegate_store_batch_size_count 1",
          "oncegate_store_statements_total 3", "oncegate_store_round_trips_total 1",
          "oncegate_connections{side=\"client\"}", "oncegate_connections{side=\"upstream\"}",
          "oncegate_requests_in_flight{route=\"pay\"}", "oncegate_reaped_total",
          "oncegate_takeovers_total{route=\"pay\"}", "oncegate_stale_completions_total{route=\"pay\"}",
          "oncegate_unrecorded_total{route=\"pay\"}", "oncegate_expired_key_retries_total{route=\"pay\"}",
          "oncegate_upstream_duration_seconds_count{upstream=\"target\"}"}) {
        INFO(line);
        CHECK(answer.body.find(line) != std::string::npos);
    }
}

TEST_CASE("with a token everything but health, readiness and an attempt's own affairs needs it") {
    Desk desk;
    desk.config.admin.token = "secret";
    CHECK(desk.ask("GET", "/healthz").status == 200);
    CHECK(desk.ask("GET", "/readyz").status == 200);
    CHECK(desk.ask("GET", "/v1/attempts/none").status == 409);
    for (const auto* path : {"/metrics", "/v1/policies", "/v1/records", "/nonsense"}) {
        const auto refused = desk.ask("GET", path);
        CHECK(refused.status == 401);
        CHECK(refused.fields.find("WWW-Authenticate") == "Bearer");
    }
    CHECK(desk.ask("POST", "/v1/records/erase", R"({"route":"pay","reason":"r"})").status == 401);
    CHECK(desk.ask("GET", "/metrics", {}, {{"Authorization", "Bearer wrong!"}}).status == 401);
    CHECK(desk.ask("GET", "/metrics", {}, {{"Authorization", "Basic secret"}}).status == 401);
    CHECK(desk.ask("GET", "/metrics", {}, {{"Authorization", "Bearer secret"}}).status == 200);
    // A name of its own is fine then: no page in a browser has the token.
    CHECK(desk.ask("GET", "/v1/records", {}, {{"Host", "oncegate.internal"}, {"Authorization", "Bearer secret"}})
              .status == 200);
}

TEST_CASE("a path is answered by its methods alone") {
    Desk desk;
    const auto refused = desk.ask("POST", "/metrics");
    CHECK(refused.status == 405);
    CHECK(refused.fields.find("Allow") == "GET");
    CHECK(desk.ask("DELETE", "/v1/records/" + test::id_of(1)).status == 405);
    CHECK(desk.ask("GET", "/nonsense").status == 404);
    CHECK(desk.ask("GET", "/v1/policies").status == 200);
}

TEST_CASE("who opens the listener's address in a browser is led to the console") {
    Desk desk;
    desk.config.admin.token = "secret";
    const auto answer = desk.ask("GET", "/");
    CHECK(answer.status == 302);
    CHECK(answer.fields.find("Location") == "/console");
    CHECK(desk.ask("GET", "/console").status == 200);
}

}  // namespace server_test
