#pragma once
// Spans as OTLP over HTTP takes them: Protobuf's JSON mapping with OTLP's own exceptions (ids in hex, enumerators as
// numbers). Knows the form alone; what a request's spans say is request_spans' to decide.

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

#include "http/span_context.hpp"

namespace oncegate::telemetry {

/// Appends one span to a text of spans: what is constructed, attributed and ended, in this order.
class SpanEncoder {
 public:
    /// SPAN_KIND_*
    enum class Kind : std::uint8_t { internal = 1, server = 2, client = 3 };

    struct Header {
        http::SpanContext context;
        std::string_view parent;  ///< span id; empty: the trace begins here
        Kind kind = Kind::internal;
        std::string_view name;
        std::chrono::nanoseconds start{};  ///< since 1970, like the next
        std::chrono::nanoseconds end{};
    };
    SpanEncoder(std::string& out, const Header& header);

    /// A long value is cut: paths and agents may be of any length. Each key once.
    void attribute(std::string_view key, std::string_view value);
    void attribute(std::string_view key, std::int64_t value);

    /// `error`: `error.type`, where it ended with one. `link`: another span that it belongs with; a name without a span
    /// is none.
    void end(std::string_view error, const http::SpanContext& link = {});

 private:
    void begin_attribute(std::string_view key);

    std::string& out_;
    bool first_ = true;
};

/// Whose spans they are: service.version and service.instance.id.
struct Resource {
    std::string version;
    std::string instance;
};

/// The body of a request to /v1/traces.
std::string export_request(std::string_view spans, const Resource& source);

}  // namespace oncegate::telemetry
