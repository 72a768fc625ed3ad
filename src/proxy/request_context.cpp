#include "proxy/request_context.hpp"

#include "http/routing/rewrite.hpp"
#include "http/target.hpp"

namespace oncegate::proxy {

namespace {

/// A client that names the key's field in Connection does not take the key from the upstream (R121).
void keep_key_fields(http::Fields& out, const http::Fields& received, const core::KeyRule& rule) {
    for (const auto& alternative : rule.from) {
        for (const auto& location : alternative) {
            if (location.kind != core::KeyLocation::Kind::header || out.contains(location.name)) continue;
            for (const auto field : received) {
                if (base::iequals(field.name, location.name)) out.add(field.name, field.value);
            }
        }
    }
}

void drop(std::string_view name, http::Fields& fields) {
    fields.remove_if([&](const http::FieldView& field) { return base::cgi_name_equals(field.name, name); });
}

/// A client is not believed under the names of an authorisation service: not even where the service says nothing.
void drop_authorized(const config::Route& route, http::Fields& fields) {
    if (!route.authorize) return;
    for (const auto& name : route.authorize->forward) drop(name, fields);
}

}  // namespace

std::string built_in_policy_page(const Downstream& client) {
    constexpr std::string_view path = "/.well-known/idempotency";
    const auto host = http::effective_host(client.request());
    if (host.empty()) return std::string(path);
    return std::string(client.scheme()).append("://").append(host).append(path);
}

namespace {

std::string policy_page_of(const config::Route* route, const Downstream& client) {
    if (route != nullptr && route->policy && !route->policy->documentation.empty()) return route->policy->documentation;
    return built_in_policy_page(client);
}

}  // namespace

core::ProblemResponse render(const core::Problem& problem, const config::Route* route, const Downstream& client) {
    const auto page = policy_page_of(route, client);
    const bool own_format = route != nullptr && route->policy && route->policy->mode != core::Mode::off;
    return own_format ? core::render(problem, page, route->policy->errors) : core::render(problem, page);
}

core::ProblemResponse RequestContext::render(const core::Problem& problem) const {
    return proxy::render(problem, &route, client);
}

Task<void> RequestContext::refuse(core::Problem problem, telemetry::Outcome outcome) {
    report.outcome = outcome;
    report.rejection = problem.detail;
    co_await client.refuse(render(problem));
}

void RequestContext::note_upstream_failure(telemetry::Metrics::Failure kind, std::string_view what) const {
    ++generation.shared().upstream(route.upstream).counts->failures[kind];
    worker.shared.log.warn_throttled("upstream " + upstream().name, what);
}

http::RequestHead RequestContext::upstream_head(http::Upgrade upgrade, Sender sender) const {
    http::ForwardingRule rule;
    rule.upgrade = upgrade;
    switch (route.host.kind) {
        case config::HostRule::Kind::preserve: break;
        case config::HostRule::Kind::upstream: rule.host = std::string_view(); break;
        case config::HostRule::Kind::name: rule.host = route.host.name; break;
    }
    auto out = http::for_upstream(head(), client.peer(), worker.shared.pseudonym, rule);
    if (route.policy) keep_key_fields(out.fields, head().fields, route.policy->key);
    telemetry::inject_trace(
        report.tracing, telemetry::child_number(telemetry::Dependency::upstream, report.upstream.count()), out.fields);
    drop_overruled(out.fields);
    if (sender == Sender::proxy) {
        for (const auto& any : generation.config().routes) drop_authorized(any, out.fields);
    }
    put_authorized(out.fields);
    http::apply(route.request_headers, out.fields);
    return out;
}

void RequestContext::put_authorized(http::Fields& fields) const {
    drop_authorized(route, fields);
    if (!route.authorize || !authorization) return;
    for (const auto& name : route.authorize->forward) {
        for (const auto field : *authorization) {
            if (base::iequals(field.name, name)) fields.add(field.name, field.value);
        }
    }
}

void RequestContext::drop_overruled(http::Fields& fields) const {
    drop_authorized(route, fields);
    for (const auto& name : route.request_headers.remove) drop(name, fields);
    for (const auto& [name, value] : route.request_headers.set) drop(name, fields);
}

http::RequestHead addressed_to(http::RequestHead head, const base::Endpoint& server) {
    if (!head.fields.contains("Host")) head.fields.add("Host", server.authority);
    return head;
}

telemetry::Outcome outcome_of(core::ProblemKind kind) {
    using Kind = core::ProblemKind;
    switch (kind) {
        case Kind::key_missing: return telemetry::Outcome::key_missing;
        case Kind::key_invalid: return telemetry::Outcome::key_invalid;
        case Kind::principal_missing: return telemetry::Outcome::principal_missing;
        case Kind::key_reused: return telemetry::Outcome::key_reused;
        case Kind::in_flight: return telemetry::Outcome::in_flight;
        case Kind::outcome_unknown: return telemetry::Outcome::outcome_unknown;
        case Kind::not_replayable: return telemetry::Outcome::not_replayable;
        case Kind::key_expired: return telemetry::Outcome::key_expired;
        case Kind::store_unavailable: return telemetry::Outcome::store_unavailable;
        case Kind::upstream_unreachable:
        case Kind::upstream_failed: return telemetry::Outcome::bad_gateway;
        case Kind::upstream_timeout: return telemetry::Outcome::timeout;
        case Kind::unauthorized: return telemetry::Outcome::unauthorized;
        case Kind::body_too_large:
        case Kind::head_too_large:
        case Kind::overloaded:
        case Kind::no_route:
        case Kind::bad_request: return telemetry::Outcome::rejected;
    }
    std::abort();
}

Task<void> refuse(RequestContext& request, core::ProblemKind kind) {
    core::Problem problem;
    problem.kind = kind;
    co_await request.refuse(std::move(problem), outcome_of(kind));
}

}  // namespace oncegate::proxy
