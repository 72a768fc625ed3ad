// Tests the access log format: field order, JSON escaping and omission of the idempotency key.

#include "telemetry/access_log.hpp"

#include <boost/json/parse.hpp>

#include "support/catch.hpp"

namespace access_log_test {

using namespace oncegate;
namespace json = boost::json;

namespace {

telemetry::RequestInfo make_request_info() {
    telemetry::RequestInfo info;
    info.route = "pay";
    info.method = "POST";
    info.path = "/v1/payments";
    info.outcome = telemetry::Outcome::replayed;
    info.status = 201;
    info.key_hash = "0123";
    info.fingerprint = "abcd";
    info.attempt = 2;
    info.replayed = true;
    info.bytes_in = 10;
    info.bytes_out = 20;
    info.total = std::chrono::microseconds(1500);
    info.upstream.total = std::chrono::microseconds(250);
    info.store.total = std::chrono::nanoseconds(0);
    info.tracing.span = http::SpanContext("4bf92f3577b34da6a3ce929d0e0e4736", {});
    info.client = "127.0.0.1";
    return info;
}

std::string json_line(const telemetry::RequestInfo& info, std::int64_t unix_ms) {
    std::string line;
    telemetry::append_json_line(line, info, unix_ms);
    return line;
}

std::string text_line(const telemetry::RequestInfo& info, std::int64_t unix_ms) {
    std::string line;
    telemetry::append_text_line(line, info, unix_ms);
    return line;
}

}  // namespace

TEST_CASE("a JSON access log line has the documented fields in order") {
    CHECK(json_line(make_request_info(), 1'764'500'000'042) ==
          R"({"time":"2025-11-30T10:53:20.042Z","route":"pay","method":"POST","path":"/v1/payments","status":201,)"
          R"("outcome":"replayed","key_hash":"0123","fingerprint":"abcd","attempt":2,"replayed":true,"bytes_in":10,)"
          R"("bytes_out":20,"duration_ms":1.500,"upstream_ms":0.250,"store_ms":0.000,)"
          R"("trace_id":"4bf92f3577b34da6a3ce929d0e0e4736","client":"127.0.0.1"})");
}

TEST_CASE("both access log formats write the optional fields in order") {
    auto info = make_request_info();
    info.key = "k";
    info.grpc_status = 5;
    info.differing_credential = "header:cookie";
    info.would_be = telemetry::Outcome::replayed;
    info.delivery = "delivered";
    info.repeat = "completed";
    info.total = std::chrono::nanoseconds(12'004'500);
    info.upstream.total = std::chrono::microseconds(-3);
    CHECK(json_line(info, 7) ==
          R"({"time":"1970-01-01T00:00:00.007Z","route":"pay","method":"POST","path":"/v1/payments","status":201,)"
          R"("outcome":"replayed","key_hash":"0123","key":"k","fingerprint":"abcd","attempt":2,"replayed":true,)"
          R"("grpc_status":5,"credential":"header:cookie","would_be":"replayed","delivery":"delivered",)"
          R"("repeat":"completed","bytes_in":10,"bytes_out":20,"duration_ms":12.005,"upstream_ms":0.000,)"
          R"("store_ms":0.000,"trace_id":"4bf92f3577b34da6a3ce929d0e0e4736","client":"127.0.0.1"})");
    CHECK(text_line(info, 1'764'500'000'999) ==
          R"(2025-11-30T10:53:20.999Z 127.0.0.1 POST "/v1/payments" 201 replayed grpc_status=5 )"
          R"(credential="header:cookie" would_be=replayed delivery=delivered repeat=completed route=pay )"
          R"(key_hash=0123 key="k" attempt=2 in=10 out=20 ms=12.005 trace_id=4bf92f3577b34da6a3ce929d0e0e4736)");
}

TEST_CASE("an access log line includes the plaintext idempotency key only if the log entry provides it") {
    auto info = make_request_info();
    CHECK(json_line(info, 0).find("\"key\":") == std::string::npos);
    info.key = "a \"key\"";
    CHECK(json::parse(json_line(info, 0)).as_object().at("key").as_string() == "a \"key\"");
    CHECK(text_line(info, 0).find("key=\"a \\\"key\\\"\"") != std::string::npos);
}

TEST_CASE("an access log line is valid JSON for any byte in the path") {
    for (int byte = 0; byte < 256; ++byte) {
        auto info = make_request_info();
        const std::string path{'/', 'a', static_cast<char>(byte), 'b'};
        info.path = path;
        const auto line = json_line(info, 0);
        INFO(line);
        CHECK(line.find('\n') == std::string::npos);
        CHECK_NOTHROW(json::parse(line));
    }
}

}  // namespace access_log_test
