#include "telemetry/otlp/request_spans.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>

#include "base/clock.hpp"
#include "base/text/ascii.hpp"
#include "base/text/encoding.hpp"
#include "http/target.hpp"

namespace oncegate::telemetry {

namespace {

constexpr std::size_t max_value_bytes = 1024;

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

    SpanEncoder(std::string& out, const Header& header) : out_(out) {
        if (!out_.empty()) out_.push_back(',');
        const auto to = std::back_inserter(out_);
        fmt::format_to(to, R"({{"traceId":"{}","spanId":"{}")", header.context.trace(), header.context.span());
        if (!header.parent.empty()) fmt::format_to(to, R"(,"parentSpanId":"{}")", header.parent);
        out_.append(R"(,"name":)");
        base::append_quoted(out_, header.name);
        fmt::format_to(to, R"(,"kind":{},"startTimeUnixNano":"{}","endTimeUnixNano":"{}","attributes":[)",
                       static_cast<int>(header.kind), header.start.count(), header.end.count());
    }

    /// Adds an attribute. Keys must be unique. String values may come from clients and are truncated to 1024 bytes.
    void attribute(std::string_view key, std::string_view value) {
        begin_attribute(key);
        out_.append(R"({"stringValue":)");
        base::append_quoted(out_, value.substr(0, max_value_bytes));
        out_.append("}}");
    }

    void attribute(std::string_view key, std::int64_t value) {
        begin_attribute(key);
        fmt::format_to(std::back_inserter(out_), R"({{"intValue":"{}"}}}})", value);
    }

    /// Finishes the span. A non-empty `error` sets `error.type` and the error status. `link` is added as a span link if
    /// it has a span ID.
    void end(std::string_view error, const http::SpanContext& link = {}) {
        if (!error.empty()) attribute("error.type", error);
        out_.push_back(']');
        if (!link.span().empty()) {
            fmt::format_to(std::back_inserter(out_), R"(,"links":[{{"traceId":"{}","spanId":"{}"}}])", link.trace(),
                           link.span());
        }
        if (!error.empty()) out_.append(R"(,"status":{"code":2})");  // STATUS_CODE_ERROR
        out_.push_back('}');
    }

 private:
    void begin_attribute(std::string_view key) {
        out_.append(first_ ? R"({"key":")" : R"(,{"key":")").append(key).append(R"(","value":)");
        first_ = false;
    }

    std::string& out_;
    bool first_ = true;
};

using Kind = SpanEncoder::Kind;

/// Nonstandard methods are reported as `_OTHER`, so that clients cannot create an unlimited number of span names.
bool is_standard_method(std::string_view method) { return std::ranges::contains(http::common_methods, method); }

std::string_view span_name(std::string_view method) { return is_standard_method(method) ? method : "HTTP"; }

void add_method(SpanEncoder& span, std::string_view method) {
    span.attribute("http.request.method", is_standard_method(method) ? method : "_OTHER");
    if (!is_standard_method(method)) span.attribute("http.request.method_original", method);
}

/// Returns the path pattern of the request's route, or an empty string if it has none or no route matched.
std::string_view route_pattern(const RequestInfo& info, const config::Config& config) {
    const auto route = std::ranges::find(config.routes, info.route, &config::Route::name);
    return route != config.routes.end() && route->match.path ? std::string_view(route->match.path->text()) : "";
}

/// Adds `server.address` and `server.port` from the authority in the client's request.
void add_server(SpanEncoder& span, std::string_view authority) {
    auto host = http::extract_host(authority);
    if (host.empty()) return;
    const auto colon = authority.find(':', host.size());
    if (host.starts_with('[')) host = host.substr(1, host.size() - 2);
    span.attribute("server.address", host);
    if (colon == std::string_view::npos) return;
    const auto port = base::parse_integer<std::int64_t>(authority.substr(colon + 1)).value_or(0);
    if (port > 0) span.attribute("server.port", port);
}

/// Returns the `error.type` of the server span, or an empty string. A 4xx response is not an error for a server span.
std::string error_type(const RequestInfo& info) {
    if (info.status >= 500) return std::to_string(info.status);
    // The request also failed if no response was sent, or if the response was truncated after its head.
    const bool truncated = info.outcome == Outcome::bad_gateway || info.outcome == Outcome::timeout;
    return info.status == 0 || truncated ? std::string(base::name_of(info.outcome)) : std::string();
}

std::string error_type(const Timing& call) {
    if (call.status >= 400) return std::to_string(call.status);
    if (call.status > 0) return {};
    if (!call.error.empty()) return std::string(call.error);
    return call.server == nullptr ? "no_connection" : "no_response";
}

/// Writes the spans of one request.
class SpanWriter {
 public:
    SpanWriter(std::string& out, const RequestInfo& info, const SpanInput& input)
        : out_(out), info_(info), input_(input) {}

    void request() const {
        const auto pattern = route_pattern(info_, input_.config);
        std::string title(span_name(info_.method));
        if (!pattern.empty()) title.append(" ").append(pattern);
        SpanEncoder span(out_, {info_.tracing.span, info_.tracing.parent, Kind::server, title, unix_time(input_.start),
                                unix_time(input_.start + info_.total)});
        add_method(span, info_.method);
        span.attribute("url.path", info_.path);
        span.attribute("url.scheme", input_.scheme);
        if (!pattern.empty()) span.attribute("http.route", pattern);
        if (info_.status > 0) span.attribute("http.response.status_code", info_.status);
        add_server(span, http::effective_host(input_.head));
        span.attribute("client.address", info_.client);
        span.attribute("network.protocol.version", http::version_number(input_.head.version));
        if (const auto agent = input_.head.fields.find("User-Agent")) span.attribute("user_agent.original", *agent);
        if (!info_.route.empty()) span.attribute("oncegate.route", info_.route);
        span.attribute("oncegate.outcome", base::name_of(info_.outcome));
        if (!info_.key_hash.empty()) span.attribute("oncegate.key_hash", info_.key_hash);
        if (info_.attempt > 0) span.attribute("oncegate.attempt", info_.attempt);
        span.end(error_type(info_), info_.tracing.original);
    }

    void children(const Timings& timings, Dependency dependency) const {
        for (std::size_t i = 0; i < timings.size(); ++i) {
            const auto context = info_.tracing.span.child(child_number(dependency, timings.ordinal(i)));
            // Compute `http.request.resend_count`. If the first call was an auxiliary GET, such as an `ask.get` query,
            // the calls after it are not repeats of that call, so the count stays 0.
            const auto resends = timings[0].operation.empty() ? timings.ordinal(i) : 0;
            dependency == Dependency::store ? store(timings[i], context) : server(timings[i], context, resends);
        }
    }

 private:
    std::chrono::nanoseconds unix_time(Timing::Clock::time_point at) const {
        return input_.epoch + at.time_since_epoch();
    }

    /// Writes the span of a store call. SQLite runs in this process, so its spans are internal instead of client spans.
    void store(const Timing& call, const http::SpanContext& context) const {
        const bool embedded = input_.config.store.url.starts_with("sqlite:");
        SpanEncoder span(out_, {context, info_.tracing.span.span(), embedded ? Kind::internal : Kind::client,
                                call.operation, unix_time(call.start), unix_time(call.end)});
        span.attribute("db.system.name", embedded ? "sqlite" : "postgresql");
        span.attribute("db.operation.name", call.operation);
        span.end(call.error);
    }

    /// Writes the span of an HTTP call. The path of a subrequest is omitted, because it may contain the key.
    void server(const Timing& call, const http::SpanContext& context, std::size_t resends) const {
        const bool forwarded = call.operation.empty();
        const auto method = forwarded ? info_.method : call.operation;
        SpanEncoder span(out_, {context, info_.tracing.span.span(), Kind::client, span_name(method),
                                unix_time(call.start), unix_time(call.end)});
        add_method(span, method);
        if (call.server != nullptr) add_address(span, *call.server, forwarded ? info_.path : "/");
        if (call.status > 0) span.attribute("http.response.status_code", call.status);
        if (resends > 0) span.attribute("http.request.resend_count", static_cast<std::int64_t>(resends));
        span.end(error_type(call));
    }

    static void add_address(SpanEncoder& span, const base::Endpoint& server, std::string_view path) {
        if (!server.unix_path.empty()) {
            span.attribute("server.address", server.unix_path);
        } else {
            span.attribute("server.address", server.host);
            span.attribute("server.port", server.port);
        }
        const bool secure = server.scheme == base::Endpoint::Scheme::https;
        span.attribute("url.full", std::string(secure ? "https://" : "http://").append(server.authority).append(path));
    }

    std::string& out_;
    const RequestInfo& info_;
    const SpanInput& input_;
};

}  // namespace

std::chrono::nanoseconds steady_epoch() {
    return base::SystemClock::now().time_since_epoch() - base::SteadyClock::now().time_since_epoch();
}

std::size_t span_count(const RequestInfo& info) {
    return 1 + info.authorization.size() + info.store.size() + info.upstream.size();
}

void append_spans(std::string& out, const RequestInfo& info, const SpanInput& input) {
    const SpanWriter spans(out, info, input);
    spans.request();
    spans.children(info.authorization, Dependency::authorization);
    spans.children(info.store, Dependency::store);
    spans.children(info.upstream, Dependency::upstream);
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
