#include "telemetry/otlp/encoder.hpp"

#include "base/text/json_append.hpp"

namespace oncegate::telemetry {

namespace {

constexpr std::size_t value_bytes_max = 1024;

/// Integers of 64 bits are decimal strings.
void append_integer(std::string& out, std::int64_t value) {
    out.push_back('"');
    if (value < 0) out.push_back('-');
    const auto magnitude = static_cast<std::uint64_t>(value);
    base::append_digits(out, value < 0 ? ~magnitude + 1 : magnitude);
    out.push_back('"');
}

void append_id(std::string& out, std::string_view name, std::string_view digits) {
    out.append(name).append(digits).push_back('"');
}

}  // namespace

SpanEncoder::SpanEncoder(std::string& out, const Opening& opening) : out_(out) {
    if (!out_.empty()) out_.push_back(',');
    append_id(out_, R"({"traceId":")", opening.name.trace());
    append_id(out_, R"(,"spanId":")", opening.name.span());
    if (!opening.parent.empty()) append_id(out_, R"(,"parentSpanId":")", opening.parent);
    out_.append(R"(,"name":)");
    base::append_quoted(out_, opening.title);
    out_.append(R"(,"kind":)");
    base::append_digits(out_, static_cast<std::uint64_t>(opening.kind));
    out_.append(R"(,"startTimeUnixNano":)");
    append_integer(out_, opening.began.count());
    out_.append(R"(,"endTimeUnixNano":)");
    append_integer(out_, opening.ended.count());
    out_.append(R"(,"attributes":[)");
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
    out_.append(R"({"intValue":)");
    append_integer(out_, value);
    out_.append("}}");
}

void SpanEncoder::end(std::string_view error, const http::SpanContext& link) {
    if (!error.empty()) attribute("error.type", error);
    out_.push_back(']');
    if (!link.span().empty()) {
        append_id(out_, R"(,"links":[{"traceId":")", link.trace());
        append_id(out_, R"(,"spanId":")", link.span());
        out_.append("}]");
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
