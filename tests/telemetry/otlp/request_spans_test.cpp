// Tests the exported spans of a request. OTLP JSON uses hexadecimal IDs, numeric enum values, decimal strings for
// 64-bit integers, and lowerCamelCase keys.

#include "telemetry/otlp/request_spans.hpp"

#include <boost/json/parse.hpp>
#include <boost/json/serialize.hpp>

#include "support/catch.hpp"

namespace otlp_request_spans_test {

using namespace oncegate;
using namespace std::chrono_literals;
namespace json = boost::json;
using telemetry::Outcome;

namespace {

const auto start = std::chrono::steady_clock::time_point(5s);
constexpr std::int64_t start_ns = 1'700'000'000'000'000'000;

/// A keyed POST that was claimed, forwarded and recorded.
struct SpanFixture {
    SpanFixture() {
        server.host = "10.0.0.5";
        server.port = 9000;
        server.authority = "10.0.0.5:9000";
        head.method = "POST";
        head.target = "/v1/payments?card=4111";
        head.fields = {{"Host", "api.example.com:8443"},
                       {"User-Agent", "shop/1.0"},
                       {"Idempotency-Key", "a-secret-key"},
                       {"Authorization", "Bearer a-token"}};
        config.store.url = "postgresql://oncegate:hunter2@db/oncegate";
        config::Route route;
        route.name = "create-payment";
        route.match.path = http::PathPattern::parse("/v1/{what}").value();
        config.routes.push_back(route);
        info.route = config.routes.front().name;
        info.method = head.method;
        info.path = "/v1/payments";
        info.outcome = Outcome::forwarded;
        info.status = 201;
        info.key_hash = "0123abcd";
        info.key = "a-secret-key";  // with log.keys: plain
        info.attempt = 1;
        info.client = "192.0.2.7";
        info.total = 30ms;
        info.tracing.span = http::SpanContext("4bf92f3577b34da6a3ce929d0e0e4736", "aaaaaaaaaaaaaa00");
        info.tracing.parent = "00f067aa0ba902b7";
        add(info.store, "claim", 1ms, 2ms);
        add(info.upstream, "", 3ms, 20ms).status = 201;
        info.upstream.last().server = &server;
        add(info.store, "complete", 21ms, 29ms);
    }

    static telemetry::Timing& add(telemetry::Timings& timings, std::string_view operation,
                                  std::chrono::milliseconds from, std::chrono::milliseconds to) {
        timings.start(operation);
        timings.stop();
        timings.last().start = start + from;
        timings.last().end = start + to;
        return timings.last();
    }

    std::string text() const {
        std::string spans;
        const auto epoch = std::chrono::nanoseconds(start_ns) - start.time_since_epoch();
        telemetry::append_spans(spans, info, {head, "https", config, start, epoch});
        return telemetry::export_request(spans, {"1.2.3", "oncegate-1"});
    }

    json::array spans() const {
        const auto document = json::parse(text());
        return document.at("resourceSpans").at(0).at("scopeSpans").at(0).at("spans").as_array();
    }

    base::Endpoint server;
    http::RequestHead head;
    config::Config config;
    telemetry::RequestInfo info;
};

/// Returns an attribute's typed value, such as `{"stringValue":"POST"}`, or an empty string if it is missing.
std::string attribute(const json::value& owner, const char* key) {
    for (const auto& entry : owner.at("attributes").as_array()) {
        if (entry.at("key") == key) return json::serialize(entry.at("value"));
    }
    return {};
}

std::string text_value(std::string_view value) {
    return json::serialize(json::object{{"stringValue", json::string_view(value.data(), value.size())}});
}

}  // namespace

TEST_CASE("an export request has the resource attributes and the instrumentation scope") {
    const auto document = json::parse(SpanFixture().text());
    const auto& source = document.at("resourceSpans").at(0).at("resource");
    CHECK(attribute(source, "service.name") == text_value("oncegate"));
    CHECK(attribute(source, "service.version") == text_value("1.2.3"));
    CHECK(attribute(source, "service.instance.id") == text_value("oncegate-1"));
    CHECK(document.at("resourceSpans").at(0).at("scopeSpans").at(0).at("scope").at("name") == "oncegate");
}

TEST_CASE("the request span follows the HTTP server semantic conventions") {
    const auto span = SpanFixture().spans().at(0);
    CHECK(span.at("traceId") == "4bf92f3577b34da6a3ce929d0e0e4736");
    CHECK(span.at("spanId") == "aaaaaaaaaaaaaa00");
    CHECK(span.at("parentSpanId") == "00f067aa0ba902b7");
    CHECK(span.at("name") == "POST /v1/{what}");
    CHECK(span.at("kind") == 2);  // SPAN_KIND_SERVER
    CHECK(span.at("startTimeUnixNano") == "1700000000000000000");
    CHECK(span.at("endTimeUnixNano") == "1700000000030000000");
    CHECK(attribute(span, "http.request.method") == text_value("POST"));
    CHECK(attribute(span, "http.response.status_code") == R"({"intValue":"201"})");
    CHECK(attribute(span, "http.route") == text_value("/v1/{what}"));
    CHECK(attribute(span, "url.path") == text_value("/v1/payments"));
    CHECK(attribute(span, "url.scheme") == text_value("https"));
    CHECK(attribute(span, "server.address") == text_value("api.example.com"));
    CHECK(attribute(span, "server.port") == R"({"intValue":"8443"})");
    CHECK(attribute(span, "client.address") == text_value("192.0.2.7"));
    CHECK(attribute(span, "user_agent.original") == text_value("shop/1.0"));
    CHECK(attribute(span, "oncegate.outcome") == text_value("forwarded"));
    CHECK(attribute(span, "oncegate.key_hash") == text_value("0123abcd"));
    CHECK_FALSE(span.as_object().contains("status"));  // A successful span has no status.
    CHECK_FALSE(span.as_object().contains("links"));
}

TEST_CASE("store and upstream calls are child spans, and traceparent carries the upstream span ID") {
    const SpanFixture fixture;
    const auto spans = fixture.spans();
    REQUIRE(spans.size() == 4);
    CHECK(telemetry::span_count(fixture.info) == 4);
    for (std::size_t i = 1; i < spans.size(); ++i) CHECK(spans.at(i).at("parentSpanId") == "aaaaaaaaaaaaaa00");
    CHECK(spans.at(1).at("name") == "claim");
    CHECK(spans.at(1).at("kind") == 3);  // SPAN_KIND_CLIENT
    CHECK(attribute(spans.at(1), "db.system.name") == text_value("postgresql"));
    CHECK(attribute(spans.at(1), "db.operation.name") == text_value("claim"));
    CHECK(spans.at(2).at("name") == "complete");
    CHECK(spans.at(2).at("endTimeUnixNano") == "1700000000029000000");
    const auto& upstream = spans.at(3);
    CHECK(upstream.at("name") == "POST");
    CHECK(upstream.at("kind") == 3);
    CHECK(upstream.at("startTimeUnixNano") == "1700000000003000000");
    CHECK(attribute(upstream, "url.full") == text_value("http://10.0.0.5:9000/v1/payments"));
    CHECK(attribute(upstream, "server.address") == text_value("10.0.0.5"));
    CHECK(attribute(upstream, "server.port") == R"({"intValue":"9000"})");
    http::Fields headers;
    telemetry::inject_trace({fixture.info.tracing.span, {}, {}, telemetry::Tracing::Sampling::sampled},
                            telemetry::child_number(telemetry::Dependency::upstream, 0), headers);
    CHECK(telemetry::read_traceparent(*headers.find("traceparent"))->span ==
          std::string(upstream.at("spanId").as_string()));
}

TEST_CASE("spans contain no key, query, credential or password") {
    const auto text = SpanFixture().text();
    for (const auto* secret : {"a-secret-key", "4111", "a-token", "hunter2"}) {
        CAPTURE(secret);
        CHECK(text.find(secret) == std::string::npos);
    }
}

TEST_CASE("a replay links to the span of the original request") {
    SpanFixture fixture;
    fixture.info.tracing.original = http::SpanContext("11111111111111111111111111111111", "2222222222222200");
    const auto links = fixture.spans().at(0).at("links").as_array();
    REQUIRE(links.size() == 1);
    CHECK(links.at(0).at("traceId") == "11111111111111111111111111111111");
    CHECK(links.at(0).at("spanId") == "2222222222222200");
    fixture.info.tracing.original = http::SpanContext("11111111111111111111111111111111", {});
    CHECK_FALSE(fixture.spans().at(0).as_object().contains("links"));  // The original request was not sampled.
}

TEST_CASE("error.type reports 5xx on server spans, and 4xx and failed calls on client spans") {
    SpanFixture fixture;
    fixture.info.status = fixture.info.upstream.last().status = 404;
    CHECK_FALSE(fixture.spans().at(0).as_object().contains("status"));
    CHECK(fixture.spans().at(3).at("status").at("code") == 2);  // STATUS_CODE_ERROR
    CHECK(attribute(fixture.spans().at(3), "error.type") == text_value("404"));
    fixture.info.status = 502;
    fixture.info.outcome = Outcome::bad_gateway;
    fixture.info.upstream.last().status = 0;
    CHECK(attribute(fixture.spans().at(0), "error.type") == text_value("502"));
    CHECK(attribute(fixture.spans().at(3), "error.type") == text_value("no_response"));
    fixture.info.upstream.last().server = nullptr;
    CHECK(attribute(fixture.spans().at(3), "error.type") == text_value("no_connection"));
    fixture.info.store.last().error = "timeout";
    CHECK(attribute(fixture.spans().at(2), "error.type") == text_value("timeout"));
}

TEST_CASE("a nonstandard method is reported as _OTHER") {
    SpanFixture fixture;
    fixture.info.method = fixture.head.method = "BREW";
    const auto span = fixture.spans().at(0);
    CHECK(span.at("name") == "HTTP /v1/{what}");
    CHECK(attribute(span, "http.request.method") == text_value("_OTHER"));
    CHECK(attribute(span, "http.request.method_original") == text_value("BREW"));
}

TEST_CASE("the last upstream call is exported with its resend count even if the span limit is exceeded") {
    SpanFixture fixture;
    for (int i = 0; i < 9; ++i) SpanFixture::add(fixture.info.upstream, "", 20ms, 21ms).status = 200 + i;
    const auto spans = fixture.spans();
    REQUIRE(spans.size() == 3 + telemetry::Timings::capacity);
    CHECK(spans.back().at("spanId") == "aaaaaaaaaaaaaa29");
    CHECK(attribute(spans.back(), "http.response.status_code") == R"({"intValue":"208"})");
    CHECK(attribute(spans.back(), "http.request.resend_count") == R"({"intValue":"9"})");
}

}  // namespace otlp_request_spans_test
