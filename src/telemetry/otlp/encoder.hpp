#pragma once
// Encodes spans as OTLP/HTTP JSON: the Protobuf JSON mapping, but with hexadecimal IDs and numeric enum values.
// request_spans.hpp defines which spans and attributes a request has.

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

#include "http/span_context.hpp"

namespace oncegate::telemetry {

/// Appends one span to a comma-separated list of spans. Construct it, add the attributes, and then call end().
class SpanEncoder {
 public:
    /// The SPAN_KIND_* values of OTLP.
    enum class Kind : std::uint8_t { internal = 1, server = 2, client = 3 };

    struct Header {
        http::SpanContext context;
        std::string_view parent;  ///< The parent span ID, or empty for a root span.
        Kind kind = Kind::internal;
        std::string_view name;
        std::chrono::nanoseconds start{};  ///< `start` and `end` are relative to the Unix epoch.
        std::chrono::nanoseconds end{};
    };
    SpanEncoder(std::string& out, const Header& header);

    /// Adds an attribute. Keys must be unique. String values may come from clients and are truncated to 1024 bytes.
    void attribute(std::string_view key, std::string_view value);
    void attribute(std::string_view key, std::int64_t value);

    /// Finishes the span. A non-empty `error` sets `error.type` and the error status. `link` is added as a span link if
    /// it has a span ID.
    void end(std::string_view error, const http::SpanContext& link = {});

 private:
    void begin_attribute(std::string_view key);

    std::string& out_;
    bool first_ = true;
};

/// The resource attributes `service.version` and `service.instance.id`.
struct Resource {
    std::string version;
    std::string instance;
};

/// Returns the body of a POST to /v1/traces for a list of encoded spans.
std::string export_request(std::string_view spans, const Resource& source);

}  // namespace oncegate::telemetry
