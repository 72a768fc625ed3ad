#include "proxy/request_context.hpp"

#include <fmt/format.h>

#include "core/key/syntax.hpp"
#include "http/routing/client_address.hpp"
#include "http/routing/edits.hpp"
#include "http/routing/rewrite.hpp"
#include "http/routing/variants.hpp"
#include "proxy/filters/header_spellings.hpp"

namespace oncegate::proxy {

namespace {

/// Restores key headers that were removed as hop-by-hop fields. A client must not be able to hide the key from the
/// upstream by listing its header in Connection.
void restore_key_fields(http::Fields& out, const http::Fields& received, const core::KeyRule& rule) {
    for (const auto& alternative : rule.from) {
        for (const auto& location : alternative) {
            if (location.kind != core::KeyLocation::Kind::header || out.contains(location.name)) continue;
            for (const auto field : received) {
                if (base::iequals(field.name, location.name)) out.add(field.name, field.value);
            }
        }
    }
}

void strip(std::string_view name, http::Fields& fields) {
    fields.remove_if([&](const http::FieldView& field) { return base::cgi_name_equals(field.name, name); });
}

void strip_auth_headers(const config::Route& route, http::Fields& fields) {
    if (!route.authorize) return;
    for (const auto& name : route.authorize->forward) strip(name, fields);
}

void add_authorized_headers(const RequestContext& request, http::Fields& fields) {
    if (!request.route.authorize || !request.authorization) return;
    for (const auto& name : request.route.authorize->forward) {
        for (const auto field : *request.authorization) {
            if (base::iequals(field.name, name)) fields.add(field.name, field.value);
        }
    }
}

/// Removes the client's values for the fields that the route or its authorization service sets.
void strip_managed_headers(const config::Route& route, http::Fields& fields) {
    strip_auth_headers(route, fields);
    for (const auto& name : route.request_headers.remove) strip(name, fields);
    for (const auto& [name, value] : route.request_headers.set) strip(name, fields);
}

/// Replaces Forwarded with one element, which describes the client.
void set_forwarded(const Downstream& client, std::string_view host, http::Fields& fields) {
    std::string element;
    http::append_forwarded(element, client.address(), host, client.scheme());
    fields.set("Forwarded", element);
}

/// Removes every host except the one that the authorization service has seen. A client may have chosen the others, even
/// behind a trusted proxy, because many proxies pass on Forwarded without reading it.
void keep_authorized_host(const Downstream& client, http::Fields& fields) {
    const auto host = client.host();
    if (!host.empty() && (fields.find("X-Forwarded-Host") != host || fields.count("X-Forwarded-Host") > 1))
        fields.set("X-Forwarded-Host", host);
    if (client.request().fields.contains("Forwarded") && http::forwards_other_host(fields, host))
        set_forwarded(client, host, fields);
}

/// Makes the client's address the only one, for a service that reads the first entry of a list.
void keep_client_address(const RequestContext& request, http::Fields& fields) {
    const auto address = request.client.address();
    fields.set("X-Forwarded-For", address.empty() ? std::string_view("unknown") : address);
    if (!fields.contains("Forwarded")) return;
    // X-Forwarded-Host is absent if a proxy in front reports the host only in Forwarded.
    std::string host;
    if (!fields.contains("X-Forwarded-Host"))
        host = http::forwarded_host(request.head().fields, request.server().trusted_proxies);
    set_forwarded(request.client, host.empty() ? request.client.host() : host, fields);
}

}  // namespace

Task<void> RequestContext::reject(Rejection rejection) const {
    info.outcome = outcome_of(rejection.problem.kind);
    info.rejection = core::client_message(rejection.problem);
    rejection.problem.reference = reference();
    if (rejection.problem.kind == core::ProblemKind::body_too_large && client.exceeds_body_limit()) {
        const auto* limit = route.request_body_limit ? "the route's limits.request_body" : "server.limits.request_body";
        warn("large request on route", fmt::format("the body exceeds {}", limit));
        info.rejection += fmt::format(" See {}.", limit);
    }
    return client.reject(std::move(rejection), &route);
}

void RequestContext::report_unprotected() const {
    ++metrics().unprotected;
    if (config().store.is_none()) return;
    std::string header;
    for (const auto field : head().fields) {
        if (core::is_key_header(field.name)) header = fmt::format("; see key.from and the header {:.64}", field.name);
    }
    warn("unprotected request on route",
         fmt::format("no policy covers the idempotency key of a {:.32} request, so a retry executes again{}",
                     head().method, header));
}

core::ScopeSource RequestContext::scope_source(std::string& subject) const {
    core::ScopeSource source{route.id(), head(), info.client};
    if (const auto* certificate = client.stream().peer().certificate) {
        subject = http::certificate_identity(certificate->subject, certificate->names, certificate->fingerprint);
        source.client_cert = subject;
    }
    if (authorization) source.authorization = &*authorization;
    return source;
}

Rejection RouteContext::refuse(async::Resource resource) const {
    process.count_refusal(resource, info.client);
    return rejection(core::ProblemKind::overloaded);
}

void RouteContext::warn(std::string_view subject, std::string_view message) const {
    process.log.warn_throttled(fmt::format("{} {}", subject, route.name), message);
}

void RouteContext::mark_if_private(http::Fields& fields) const {
    if (downstream != nullptr) return downstream->mark_if_private(fields);
    // A response that is recorded in the background must also be marked if the upstream withholds it from the page.
    http::CorsHeaders cors;
    cors.origin = http::request_origin(head()).value_or("");
    cors.mark_if_private(fields);
}

http::RequestHead RequestContext::upstream_head(http::Upgrade upgrade, Origin origin) const {
    http::ForwardingRule rule;
    rule.upgrade = upgrade;
    rule.forwarding_headers = route.sets_forwarding_headers();
    switch (route.host.kind) {
        case config::HostRule::Kind::preserve: break;
        case config::HostRule::Kind::upstream: rule.host = std::string_view(); break;
        case config::HostRule::Kind::name: rule.host = route.host.name; break;
    }
    auto out = http::for_upstream(head(), client.peer(), process.pseudonym, rule);
    rewrite_target(out.target);
    if (route.authorize && rule.forwarding_headers) keep_authorized_host(client, out.fields);
    if (route.forwarding_headers == config::ForwardingHeaders::replace) keep_client_address(*this, out.fields);
    if (route.policy) restore_key_fields(out.fields, head().fields, route.policy->key);
    if (rule.forwarding_headers)
        inject_trace(info.tracing, child_number(telemetry::Dependency::upstream, info.upstream.count()), out.fields);
    if (origin == Origin::subrequest) {
        for (const auto& other : config().routes) strip_auth_headers(other, out.fields);
    }
    edit_request(out.fields);
    // Some servers require a length for POST even if the body is empty. The stream sets the actual value.
    const bool declares_body = !client.stream().declared_length() || head().fields.contains("Content-Length");
    if (declares_body) out.fields.add("Content-Length", "0");
    return out;
}

std::optional<http::RequestHead> RequestContext::authorized_head() const {
    if (!route.authorize || route.authorize->forward.empty()) return std::nullopt;
    auto authorized = head();
    strip_auth_headers(route, authorized.fields);
    add_authorized_headers(*this, authorized.fields);
    return authorized;
}

void RequestContext::rewrite_target(std::string& target) const {
    if (!route.rewrite.changes_paths()) return;
    if (auto rewritten = route.rewrite.apply(target)) target = std::move(*rewritten);
}

http::Fields RouteContext::upstream_trailers() const {
    // The authorization service cannot see trailers, and some servers present them to the application as headers.
    if (route.authorize) return {};
    auto trailers = http::forwarded_trailers(downstream->stream().trailers(), head().fields);
    strip_managed_headers(route, trailers);
    // The check for variants has not seen them either.
    trailers.remove_if([](const http::FieldView& field) { return http::is_method_override(field.name); });
    return trailers;
}

void RequestContext::edit_request(http::Fields& fields) const {
    remove_other_spellings(route, head(), fields);
    strip_managed_headers(route, fields);
    add_authorized_headers(*this, fields);
    http::apply(route.request_headers, fields);
}

void RequestContext::edit_response(http::ResponseHead& response) const {
    http::apply(route.response_headers, response.fields);
    for (const auto field : response_fields) response.fields.set(field.name, field.value);
}

}  // namespace oncegate::proxy
