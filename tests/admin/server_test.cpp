// Tests the admin server's monitoring endpoints, routing and access control.

#include "admin/fixture.hpp"
#include "support/catch.hpp"

namespace server_test {

using namespace oncegate;
using test::AdminFixture;

TEST_CASE("readyz reports why the server is not ready while healthz still succeeds") {
    AdminFixture fixture;
    CHECK(fixture.send("GET", "/healthz").status == 200);
    CHECK(fixture.send("HEAD", "/readyz").status == 200);
    fixture.status.reasons = {"store: unavailable", "draining"};
    CHECK(fixture.send("GET", "/healthz").status == 200);
    const auto response = fixture.send("GET", "/readyz");
    CHECK(response.status == 503);
    CHECK(response.body == R"({"ready":false,"reasons":["store: unavailable","draining"]})");
}

TEST_CASE("metrics use the Prometheus text format and the documented names") {
    AdminFixture fixture;
    auto& metrics = fixture.metrics;
    metrics.upstream("target");
    metrics.route("pay").requests[telemetry::Outcome::replayed].observe(std::chrono::milliseconds(3));
    metrics.operation_done("claim", std::chrono::milliseconds(1));
    metrics.batch_done(2, {3, 1});
    const auto response = fixture.send("GET", "/metrics");
    CHECK(response.status == 200);
    CHECK(response.content_type == "text/plain; version=0.0.4; charset=utf-8");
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
        CHECK(response.body.find(line) != std::string::npos);
    }
}

TEST_CASE("without a token, other and unknown users reach only the health checks and the metrics") {
    AdminFixture fixture;
    fixture.peer_user = GENERATE(admin::PeerUser::other, admin::PeerUser::unknown);
    for (const auto* path : {"/healthz", "/readyz", "/metrics"}) CHECK(fixture.send("GET", path).status == 200);
    for (const auto* path : {"/v1/policies", "/v1/records", "/v1/reload", "/v1/records/erase"}) {
        const auto refused = fixture.send("GET", path);
        CHECK(refused.status == 403);
        CHECK(refused.body.find("admin.token_file") != std::string::npos);
    }
    fixture.config.admin.tokens = {{"admin", config::AdminRole::write, "secret"}};
    CHECK(fixture.send("GET", "/v1/records", {}, {{"Authorization", "Bearer secret"}}).status == 200);
}

TEST_CASE("the admin token is required except for health and readiness") {
    AdminFixture fixture;
    fixture.config.admin.tokens = {{"admin", config::AdminRole::write, "secret"}};
    CHECK(fixture.send("GET", "/healthz").status == 200);
    CHECK(fixture.send("GET", "/readyz").status == 200);
    for (const auto* path : {"/metrics", "/v1/policies", "/v1/records", "/nonsense"}) {
        const auto rejected = fixture.send("GET", path);
        CHECK(rejected.status == 401);
        CHECK(rejected.fields.find("WWW-Authenticate") == "Bearer");
    }
    CHECK(fixture.send("POST", "/v1/records/erase", R"({"route":"pay","reason":"r"})").status == 401);
    CHECK(fixture.send("GET", "/metrics", {}, {{"Authorization", "Bearer wrong!"}}).status == 401);
    CHECK(fixture.send("GET", "/metrics", {}, {{"Authorization", "Basic secret"}}).status == 401);
    CHECK(fixture.send("GET", "/metrics", {}, {{"Authorization", "Bearer secret"}}).status == 200);
    // The token replaces the header Oncegate-Admin, so the request reaches the store.
    CHECK(fixture
              .send("GET", "/v1/records/" + test::hex_id(1), {},
                    {{"Authorization", "Bearer secret"}, {"Oncegate-Admin", "false"}})
              .status == 404);
    // With a token, any Host is allowed, because a DNS rebinding attacker does not have the token.
    CHECK(fixture.send("GET", "/v1/records", {}, {{"Host", "oncegate.internal"}, {"Authorization", "Bearer secret"}})
              .status == 200);
}

TEST_CASE("the admin token does not allow a change from another origin") {
    AdminFixture fixture;
    fixture.config.admin.tokens = {{"admin", config::AdminRole::write, "secret"}};
    fixture.peer_user = admin::PeerUser::other;
    const http::Fields fields{
        {"Host", "127.0.0.1"}, {"Origin", "https://a.example"}, {"Authorization", "Bearer secret"}};
    CHECK(fixture.send("POST", "/v1/records/erase", R"({"route":"pay","reason":"r"})", fields).status == 403);
}

TEST_CASE("without a token, a Host with an unclosed bracket is not an IP address") {
    AdminFixture fixture;
    CHECK(fixture.send("GET", "/v1/records", {}, {{"Host", "[::1x"}}).status == 403);
}

TEST_CASE("an unsupported method returns 405 and an unknown path returns 404") {
    AdminFixture fixture;
    const auto rejected = fixture.send("POST", "/metrics");
    CHECK(rejected.status == 405);
    CHECK(rejected.fields.find("Allow") == "GET");
    CHECK(fixture.send("DELETE", "/v1/records/" + test::hex_id(1)).status == 405);
    CHECK(fixture.send("GET", "/nonsense").status == 404);
    CHECK(fixture.send("GET", "/v1/policies").status == 200);
}

TEST_CASE("the root path redirects to the console") {
    AdminFixture fixture;
    fixture.config.admin.tokens = {{"admin", config::AdminRole::write, "secret"}};
    const auto response = fixture.send("GET", "/");
    CHECK(response.status == 302);
    CHECK(response.fields.find("Location") == "/console");
    CHECK(fixture.send("GET", "/console").status == 200);
}

}  // namespace server_test
