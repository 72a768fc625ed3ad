#include "proxy/filters/forward_auth.hpp"

#include <fmt/format.h>

#include "http/known_fields.hpp"
#include "http/routing/rewrite.hpp"
#include "proxy/subrequest.hpp"
#include "proxy/upstream_request.hpp"

namespace oncegate::proxy {

namespace {

/// Authorization services trust these headers to describe the original request, so client-supplied values are removed.
constexpr std::array<std::string_view, 14> original_request_fields{
    "X-Original-URL",   "X-Original-URI",     "X-Original-Method", "X-Original-Host",   "X-Original-Proto",
    "X-Rewrite-URL",    "X-Real-IP",          "X-Forwarded-Uri",   "X-Forwarded-Port",  "X-Forwarded-Server",
    "X-Forwarded-Path", "X-Forwarded-Prefix", "X-Forwarded-Ssl",   "X-Forwarded-Method"};

bool is_sent_to_service(const config::Authorize& rule, std::string_view name) {
    using enum http::FieldId;
    const auto id = http::known_field(name).id;
    if (id == via || id == forwarded || id == x_forwarded_for || id == x_forwarded_host || id == x_forwarded_proto)
        return true;
    if (!rule.all_headers)
        return std::ranges::any_of(rule.headers, [&](const auto& listed) { return base::iequals(listed, name); });
    const auto starts_with = [&](std::string_view prefix) {
        return base::iequals(name.substr(0, prefix.size()), prefix);
    };
    if (starts_with("Content-") || starts_with("If-") || base::iequals(name, "Range")) return false;
    return std::ranges::none_of(original_request_fields,
                                [&](auto reserved) { return base::cgi_name_equals(name, reserved); });
}

/// Builds the authorization request with the headers that services written for nginx, Traefik, Caddy and Envoy expect.
http::RequestHead authorization_request(const RequestContext& request, std::string_view subrequest_target) {
    const auto& rule = *request.route.authorize;
    auto head =
        http::for_upstream(request.head(), request.client.peer(), request.process.pseudonym, {std::string_view()});
    if (!subrequest_target.empty()) {
        head.method = "GET";
        head.target = subrequest_target;
    }
    auto& fields = head.fields;
    fields.remove_if([&](const http::FieldView& field) { return !is_sent_to_service(rule, field.name); });
    for (const auto* name : {"X-Forwarded-Method", "X-Original-Method"}) fields.set(name, head.method);
    for (const auto* name : {"X-Forwarded-Uri", "X-Original-URI"}) fields.set(name, head.target);
    fields.set("X-Original-URL", fmt::format("{}://{}{}", fields.find("X-Forwarded-Proto").value_or("http"),
                                             fields.find("X-Forwarded-Host").value_or(""), head.target));
    fields.set("X-Real-IP", request.client.address());
    const auto& info = request.info;
    inject_trace(info.tracing, child_number(telemetry::Dependency::authorization, info.authorization.count()), fields);
    head.method = "GET";
    head.target = rule.target;
    return head;
}

Rejection service_failed(const RequestContext& request, const upstream::FetchError& error) {
    log_upstream_failure(
        request, request.route.authorize->upstream, error.kind,
        fmt::format("authorization request for route {} failed: {}", request.route.name, error.message));
    const bool timeout = error.kind == codec::StreamError::Kind::timeout;
    return rejection(timeout ? core::ProblemKind::upstream_timeout : core::ProblemKind::upstream_unreachable,
                     fmt::format("The authorization service {}. The request was not forwarded and can be retried.",
                                 timeout ? "timed out" : "is unavailable"));
}

}  // namespace

Task<Result<void, Rejection>> authorize(RequestContext& request, std::string_view subrequest_target) {
    if (const auto& rule = request.route.authorize) {
        const codec::FetchLimits limits{rule->timeout, rule->timeout, 64U << 10};
        auto head = authorization_request(request, subrequest_target);
        auto response =
            co_await subrequest(request, rule->upstream, std::move(head), limits, request.info.authorization);
        if (!response) co_return service_failed(request, response.error());
        request.info.reached_no_server = report_if_no_server(request, rule->upstream, response->head);
        response->head = http::for_client(response->head, {});
        if (response->head.status >= 300)
            co_return Rejection{core::make_problem(core::ProblemKind::unauthorized),
                                std::make_shared<codec::BufferedResponse>(std::move(*response))};
        request.authorization = std::move(response->head.fields);
    }
    co_return Result<void, Rejection>();
}

}  // namespace oncegate::proxy
