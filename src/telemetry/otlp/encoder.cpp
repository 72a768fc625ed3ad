#include "telemetry/otlp/encoder.hpp"

#include <fmt/format.h>

#include <iterator>

#include "base/text/encoding.hpp"

namespace oncegate::telemetry {

constexpr std::size_t value_bytes_max = 1024;

SpanEncoder::SpanEncoder(std::string& out, const Header& header) : out_(out) {
    if (!out_.empty()) out_.push_back(',');
    const auto to = std::back_inserter(out_);
    fmt::format_to(to, R"({{"traceId":"{}","spanId":"{}")", header.context.trace(), header.context.span());
    if (!header.parent.empty()) fmt::format_to(to, R"(,"parentSpanId":"{}")", header.parent);
    out_.append(R"(,"name":)");
    base::append_quoted(out_, header.name);
    fmt::format_to(to, R"(,"kind":{},"startTimeUnixNano":"{}","endTimeUnixNano":"{}","attributes":[)",
                   static_cast<int>(header.kind), header.start.count(), header.end.count());
}

void SpanEncoder::begin_attribute(std::string_view key) {
    out_.append(first_ ? R"({"key":")" : R"(,{"key":")").append(key).append(R"(","value":)");
    first_ = false;
}

void SpanEncoder::attribute(std::string_view key, std::string_view value) {
    begin_attribute(key);
    out_.append(R"({"stringValue":)");
    base::append_quoted(out_, value.substr(0, value_bytes_max));
    out_.append("}}");
}

void SpanEncoder::attribute(std::string_view key, std::int64_t value) {
    begin_attribute(key);
    fmt::format_to(std::back_inserter(out_), R"({{"intValue":"{}"}}}})", value);
}

void SpanEncoder::end(std::string_view error, const http::SpanContext& link) {
    if (!error.empty()) attribute("error.type", error);
    out_.push_back(']');
    if (!link.span().empty()) {
        fmt::format_to(std::back_inserter(out_), R"(,"links":[{{"traceId":"{}","spanId":"{}"}}])", link.trace(),
                       link.span());
    }
    if (!error.empty()) out_.append(R"(,"status":{"code":2})");  // STATUS_CODE_ERROR
    out_.push_back('}');
}

std::string export_request(std::string_view spans, const Resource& source) {
    std::string out = R"({"resourceSpans":[{"resource":{"attributes":[)"
                      R"({"key":"service.name","value":{"stringValue":"oncegate"}},)"
                      R"({"key":"service.version","value":{"stringValue":)";
    base::append_quoted(out, source.version);
    out.append(R"(}},{"key":"service.instance.id","value":{"stringValue":)");
    base::append_quoted(out, source.instance);
    out.append(R"(}}]},"scopeSpans":[{"scope":{"name":"oncegate"},"spans":[)").append(spans);
    return out.append("]}]}]}");
}

}  // namespace oncegate::telemetry
