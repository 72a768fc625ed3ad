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

std::string_view title_of(std::string_view method) { return is_known(method) ? method : "HTTP"; }

void tell_method(SpanEncoder& span, std::string_view method) {
    span.attribute("http.request.method", is_known(method) ? method : "_OTHER");
    if (!is_known(method)) span.attribute("http.request.method_original", method);
}

const config::Route* route_of(const RequestInfo& report, const config::Config& config) {
    const auto same = [&](const config::Route& route) { return route.name == report.route; };
    const auto found = std::find_if(config.routes.begin(), config.routes.end(), same);
    return found == config.routes.end() ? nullptr : &*found;
}

std::string_view pattern_of(const config::Route* route) {
    return route != nullptr && route->match.path ? std::string_view(route->match.path->text()) : std::string_view();
}

/// As the client named it.
void tell_server(SpanEncoder& span, std::string_view authority) {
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
std::string error_of(const RequestInfo& report) {
    if (report.status >= 500) return std::to_string(report.status);
    // The answer was never begun, or was cut off behind a head that looks well.
    const bool cut_off = report.outcome == Outcome::bad_gateway || report.outcome == Outcome::timeout;
    return report.status == 0 || cut_off ? std::string(name_of(report.outcome)) : std::string();
}

std::string error_of(const Timing& wait) {
    if (wait.status >= 400) return std::to_string(wait.status);
    if (wait.status > 0) return {};
    if (!wait.fault.empty()) return std::string(wait.fault);
    return wait.server == nullptr ? "no_connection" : "no_answer";
}

/// One request's spans: what all of them are made with.
class Spans {
 public:
    Spans(std::string& out, const RequestInfo& report, const SpanFacts& facts)
        : out_(out), report_(report), facts_(facts), route_(route_of(report, facts.config)) {}

    void request() const {
        const auto pattern = pattern_of(route_);
        std::string title(title_of(report_.method));
        if (!pattern.empty()) title.append(" ").append(pattern);
        SpanEncoder span(out_, {report_.tracing.span, report_.tracing.parent, Kind::server, title,
                                since_1970(facts_.began), since_1970(facts_.began + report_.total)});
        tell_method(span, report_.method);
        span.attribute("url.path", report_.path);
        span.attribute("url.scheme", facts_.scheme);
        if (!pattern.empty()) span.attribute("http.route", pattern);
        if (report_.status > 0) span.attribute("http.response.status_code", report_.status);
        tell_server(span, http::effective_host(facts_.head));
        span.attribute("client.address", report_.client);
        span.attribute("network.protocol.version", facts_.head.version == http::HttpVersion::http10 ? "1.0" : "1.1");
        if (const auto agent = facts_.head.fields.find("User-Agent")) span.attribute("user_agent.original", *agent);
        if (!report_.route.empty()) span.attribute("oncegate.route", report_.route);
        span.attribute("oncegate.outcome", name_of(report_.outcome));
        if (!report_.key_hash.empty()) span.attribute("oncegate.key_hash", report_.key_hash);
        if (report_.attempt > 0) span.attribute("oncegate.attempt", report_.attempt);
        span.end(error_of(report_), report_.tracing.original);
    }

    void of(const Timings& waits, Dependency party) const {
        for (std::size_t i = 0; i < waits.kept(); ++i) {
            const auto name = report_.tracing.span.child(child_number(party, waits.number(i)));
            // What went before may also have been a question about it.
            const auto resends = waits[0].what.empty() ? waits.number(i) : 0;
            party == Dependency::store ? store(waits[i], name) : server(waits[i], name, resends);
        }
    }

 private:
    std::chrono::nanoseconds since_1970(Timing::Clock::time_point at) const {
        return facts_.epoch + at.time_since_epoch();
    }

    /// An embedded database is no other party.
    void store(const Timing& wait, const http::SpanContext& name) const {
        const bool embedded = facts_.config.store.url.starts_with("sqlite:");
        SpanEncoder span(out_, {name, report_.tracing.span.span(), embedded ? Kind::internal : Kind::client, wait.what,
                                since_1970(wait.began), since_1970(wait.ended)});
        span.attribute("db.system.name", embedded ? "sqlite" : "postgresql");
        span.attribute("db.operation.name", wait.what);
        span.end(wait.fault);
    }

    /// A request that the proxy asks for itself goes to a path that may hold the key.
    void server(const Timing& wait, const http::SpanContext& name, std::size_t resends) const {
        const bool passed_on = wait.what.empty();
        const auto method = passed_on ? report_.method : wait.what;
        SpanEncoder span(out_, {name, report_.tracing.span.span(), Kind::client, title_of(method),
                                since_1970(wait.began), since_1970(wait.ended)});
        tell_method(span, method);
        if (wait.server != nullptr) tell_address(span, *wait.server, passed_on ? report_.path : "/");
        if (wait.status > 0) span.attribute("http.response.status_code", wait.status);
        if (resends > 0) span.attribute("http.request.resend_count", static_cast<std::int64_t>(resends));
        span.end(error_of(wait));
    }

    static void tell_address(SpanEncoder& span, const base::Endpoint& server, std::string_view path) {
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
    const RequestInfo& report_;
    const SpanFacts& facts_;
    const config::Route* route_;  ///< null: none matched
};

}  // namespace

std::chrono::nanoseconds steady_epoch() {
    return std::chrono::system_clock::now().time_since_epoch() - std::chrono::steady_clock::now().time_since_epoch();
}

std::size_t span_count(const RequestInfo& report) {
    return 1 + report.authorization.kept() + report.store.kept() + report.upstream.kept();
}

void append_spans(std::string& out, const RequestInfo& report, const SpanFacts& facts) {
    const Spans spans(out, report, facts);
    spans.request();
    spans.of(report.authorization, Dependency::authorization);
    spans.of(report.store, Dependency::store);
    spans.of(report.upstream, Dependency::upstream);
}

}  // namespace oncegate::telemetry
