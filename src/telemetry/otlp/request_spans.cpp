#include "telemetry/otlp/request_spans.hpp"

#include <algorithm>
#include <array>
#include <charconv>

#include "http/authority.hpp"
#include "http/target.hpp"
#include "telemetry/otlp/encoder.hpp"

namespace oncegate::telemetry {

namespace {

using Kind = SpanEncoder::Kind;

/// Others are `_OTHER`: a name of a client's choosing would make as many kinds of spans.
bool is_known(std::string_view method) {
    constexpr std::array<std::string_view, 9> known{"GET",     "HEAD",    "POST",  "PUT",  "DELETE",
                                                    "CONNECT", "OPTIONS", "TRACE", "PATCH"};
    return std::find(known.begin(), known.end(), method) != known.end();
}

std::string_view span_name(std::string_view method) { return is_known(method) ? method : "HTTP"; }

void add_method(SpanEncoder& span, std::string_view method) {
    span.attribute("http.request.method", is_known(method) ? method : "_OTHER");
    if (!is_known(method)) span.attribute("http.request.method_original", method);
}

const config::Route* route_of(const RequestInfo& info, const config::Config& config) {
    const auto same = [&](const config::Route& route) { return route.name == info.route; };
    const auto found = std::find_if(config.routes.begin(), config.routes.end(), same);
    return found == config.routes.end() ? nullptr : &*found;
}

std::string_view pattern_of(const config::Route* route) {
    return route != nullptr && route->match.path ? std::string_view(route->match.path->text()) : std::string_view();
}

/// As the client named it.
void add_server(SpanEncoder& span, std::string_view authority) {
    auto host = http::host_of(authority);
    if (host.empty()) return;
    const auto port_at = authority.find(':', host.size());
    if (host.starts_with('[')) host = host.substr(1, host.size() - 2);
    span.attribute("server.address", host);
    std::int64_t port = 0;
    if (port_at == std::string_view::npos) return;
    std::from_chars(authority.data() + port_at + 1, authority.data() + authority.size(), port);
    if (port > 0) span.attribute("server.port", port);
}

/// `error.type` of the whole request; empty: it ended well, which a refusal of what the client did is too.
std::string error_of(const RequestInfo& info) {
    if (info.status >= 500) return std::to_string(info.status);
    // The answer was never begun, or was cut off behind a head that looks well.
    const bool truncated = info.outcome == Outcome::bad_gateway || info.outcome == Outcome::timeout;
    return info.status == 0 || truncated ? std::string(name_of(info.outcome)) : std::string();
}

std::string error_of(const Timing& call) {
    if (call.status >= 400) return std::to_string(call.status);
    if (call.status > 0) return {};
    if (!call.error.empty()) return std::string(call.error);
    return call.server == nullptr ? "no_connection" : "no_response";
}

/// One request's spans: what all of them are made with.
class Spans {
 public:
    Spans(std::string& out, const RequestInfo& info, const SpanInput& input)
        : out_(out), info_(info), input_(input), route_(route_of(info, input.config)) {}

    void request() const {
        const auto pattern = pattern_of(route_);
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
        span.attribute("network.protocol.version", input_.head.version == http::HttpVersion::http10 ? "1.0" : "1.1");
        if (const auto agent = input_.head.fields.find("User-Agent")) span.attribute("user_agent.original", *agent);
        if (!info_.route.empty()) span.attribute("oncegate.route", info_.route);
        span.attribute("oncegate.outcome", name_of(info_.outcome));
        if (!info_.key_hash.empty()) span.attribute("oncegate.key_hash", info_.key_hash);
        if (info_.attempt > 0) span.attribute("oncegate.attempt", info_.attempt);
        span.end(error_of(info_), info_.tracing.original);
    }

    void children(const Timings& timings, Dependency dependency) const {
        for (std::size_t i = 0; i < timings.size(); ++i) {
            const auto name = info_.tracing.span.child(child_number(dependency, timings.ordinal(i)));
            // What went before may also have been a question about it.
            const auto resends = timings[0].operation.empty() ? timings.ordinal(i) : 0;
            dependency == Dependency::store ? store(timings[i], name) : server(timings[i], name, resends);
        }
    }

 private:
    std::chrono::nanoseconds unix_time(Timing::Clock::time_point at) const {
        return input_.epoch + at.time_since_epoch();
    }

    /// An embedded database is no other party.
    void store(const Timing& call, const http::SpanContext& name) const {
        const bool embedded = input_.config.store.url.starts_with("sqlite:");
        SpanEncoder span(out_, {name, info_.tracing.span.span(), embedded ? Kind::internal : Kind::client,
                                call.operation, unix_time(call.start), unix_time(call.end)});
        span.attribute("db.system.name", embedded ? "sqlite" : "postgresql");
        span.attribute("db.operation.name", call.operation);
        span.end(call.error);
    }

    /// A request that the proxy asks for itself goes to a path that may hold the key.
    void server(const Timing& call, const http::SpanContext& name, std::size_t resends) const {
        const bool forwarded = call.operation.empty();
        const auto method = forwarded ? info_.method : call.operation;
        SpanEncoder span(out_, {name, info_.tracing.span.span(), Kind::client, span_name(method), unix_time(call.start),
                                unix_time(call.end)});
        add_method(span, method);
        if (call.server != nullptr) add_address(span, *call.server, forwarded ? info_.path : "/");
        if (call.status > 0) span.attribute("http.response.status_code", call.status);
        if (resends > 0) span.attribute("http.request.resend_count", static_cast<std::int64_t>(resends));
        span.end(error_of(call));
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
    const config::Route* route_;  ///< null: none matched
};

}  // namespace

std::chrono::nanoseconds steady_epoch() {
    return std::chrono::system_clock::now().time_since_epoch() - std::chrono::steady_clock::now().time_since_epoch();
}

std::size_t span_count(const RequestInfo& info) {
    return 1 + info.authorization.size() + info.store.size() + info.upstream.size();
}

void append_spans(std::string& out, const RequestInfo& info, const SpanInput& input) {
    const Spans spans(out, info, input);
    spans.request();
    spans.children(info.authorization, Dependency::authorization);
    spans.children(info.store, Dependency::store);
    spans.children(info.upstream, Dependency::upstream);
}

}  // namespace oncegate::telemetry
