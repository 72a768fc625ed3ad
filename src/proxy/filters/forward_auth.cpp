#include "proxy/filters/forward_auth.hpp"

#include <fmt/format.h>

#include <map>

#include "http/known_fields.hpp"
#include "http/routing/rewrite.hpp"
#include "proxy/filters/forwarded_values.hpp"
#include "proxy/filters/header_spellings.hpp"
#include "proxy/subrequest.hpp"
#include "proxy/upstream_request.hpp"

namespace oncegate::proxy {

namespace {

/// Authorization services trust these headers to describe the original request, so client-supplied values are removed.
constexpr auto original_request_fields = std::to_array<std::string_view>(
    {"X-Original-URL", "X-Original-URI", "X-Original-Method", "X-Original-Host", "X-Original-Proto", "X-Rewrite-URL",
     "X-Real-IP", "X-Forwarded-Uri", "X-Forwarded-Port", "X-Forwarded-Server", "X-Forwarded-Path", "X-Forwarded-Prefix",
     "X-Forwarded-Method"});
/// The headers in which CDNs and load balancers report the client's address. Some libraries prefer them to
/// X-Forwarded-For, so the service receives them only from a trusted proxy.
constexpr auto reported_address_fields = std::to_array<std::string_view>(
    {"Client-IP", "X-Client-IP", "True-Client-IP", "CF-Connecting-IP", "Fastly-Client-IP", "Fly-Client-IP",
     "X-Cluster-Client-IP", "X-Envoy-External-Address", "X-Original-Forwarded-For", "X-Forwarded", "Forwarded-For"});

bool is_sent_to_service(const config::Authorize& rule, const http::Peer& peer, std::string_view name) {
    if (http::known_field(name).id == http::FieldId::via) return true;
    if (!rule.all_headers)
        return std::ranges::any_of(rule.headers, [&](const auto& listed) { return base::iequals(listed, name); });
    if (base::cgi_name_starts_with(name, "Content-") || base::cgi_name_starts_with(name, "If-") ||
        base::iequals(name, "Range") || http::is_scheme_field(name))
        return false;
    const auto is_spelling = [&](std::string_view reserved) { return base::cgi_name_equals(name, reserved); };
    if (std::ranges::any_of(reported_address_fields, is_spelling))
        return peer.trust == http::Peer::Trust::trusted && !base::has_separator_except(name, "-");
    return std::ranges::none_of(original_request_fields, is_spelling);
}

/// Joins the different values of each repeated header in one line (RFC 9110, section 5.3). Many services read only the
/// first line, whereas the application may use the last.
http::Fields join_repeated(const http::Fields& fields) {
    std::vector<std::pair<std::string_view, std::string>> lines;
    std::map<std::string, std::size_t> positions;
    for (const auto [name, value] : fields) {
        const auto [position, is_new] = positions.try_emplace(base::to_lower(name), lines.size());
        if (is_new) lines.emplace_back(name, value);
        auto& joined = lines[position->second].second;
        if (!is_new && joined != value) joined.append(position->first == "cookie" ? "; " : ", ").append(value);
    }
    http::Fields out;
    for (const auto& [name, value] : lines) out.add(name, base::trim_ows(value));
    return out;
}

/// Replaces the forwarding headers with the single address, scheme and host that the proxy has determined. The received
/// lists can contain entries that the client chose, and a service usually reads the first one.
void describe_client(const Downstream& client, std::string_view scheme, std::string_view target, http::Fields& fields) {
    const auto or_unknown = [](std::string_view text) { return text.empty() ? std::string_view("unknown") : text; };
    const auto address = client.address();
    const auto host = client.host();
    std::string element;
    http::append_forwarded(element, address, host, scheme);
    fields.set("Forwarded", element);
    fields.set("X-Forwarded-For", or_unknown(address));
    fields.set("X-Real-IP", address);
    fields.set("X-Forwarded-Proto", scheme);
    fields.remove("X-Forwarded-Host");
    if (!host.empty()) fields.add("X-Forwarded-Host", host);
    // Without a host, a URL parser would read the first segment of the path as the host.
    fields.set("X-Original-URL", fmt::format("{}://{}{}", scheme, or_unknown(host), target));
}

/// Replaces the client's preferences, which describe the response that it expects from the upstream.
void ask_for_json(http::Fields& fields) {
    fields.remove_if([](const http::FieldView& field) {
        return base::cgi_name_equals(field.name, "Accept-Encoding") ||
               base::cgi_name_equals(field.name, "Accept-Charset");
    });
    fields.set("Accept", "application/json");
    fields.add("Accept-Encoding", "identity");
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
    const auto scheme =
        http::reported_scheme({"X-Forwarded-Proto", fields.find("X-Forwarded-Proto").value_or("")}).value_or("http");
    remove_other_spellings(request.route, request.head(), fields);
    fields.remove_if(
        [&](const http::FieldView& field) { return !is_sent_to_service(rule, request.client.peer(), field.name); });
    fields = join_repeated(fields);
    // Some firewalls refuse a request without User-Agent.
    if (!is_sent_to_service(rule, request.client.peer(), "User-Agent")) fields.add("User-Agent", "oncegate");
    if (reads_response_body(rule)) ask_for_json(fields);
    for (const auto* name : {"X-Forwarded-Method", "X-Original-Method"}) fields.set(name, head.method);
    for (const auto* name : {"X-Forwarded-Uri", "X-Original-URI"}) fields.set(name, head.target);
    describe_client(request.client, scheme, head.target, fields);
    const auto& info = request.info;
    inject_trace(info.tracing, child_number(telemetry::Dependency::authorization, info.authorization.count()), fields);
    head.method = "GET";
    head.target = rule.target;
    return head;
}

/// Returns how long to wait for a service that is restarting. A request that a policy covers waits this long for its
/// own upstream, which is often the same server. Any other request fails at once.
std::optional<codec::Timeout> restart_wait(const RequestContext& request) {
    const bool is_covered = std::ranges::contains(request.route.enforced_methods, request.head().method);
    return is_covered ? std::optional(request.upstream().timeouts.connect) : std::nullopt;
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

Rejection caller_not_named(const RequestContext& request, const Error& error) {
    request.warn("authorization response on route",
                 fmt::format("the request was refused, because {}; see authorize.forward", error.message));
    return rejection(core::ProblemKind::principal_missing,
                     "The authorization service did not identify the caller. The request was not processed.");
}

}  // namespace

Task<Result<void, Rejection>> authorize(RequestContext& request, std::string_view subrequest_target) {
    if (const auto& rule = request.route.authorize) {
        if (request.head().fields.count("Authorization") > 1)
            co_return rejection(core::ProblemKind::bad_request, "The request has more than one Authorization header.");
        const codec::FetchLimits limits{rule->timeout, rule->timeout, 64U << 10};
        auto head = authorization_request(request, subrequest_target);
        const auto wait = subrequest_target.empty() ? restart_wait(request) : std::nullopt;
        auto response =
            co_await subrequest(request, rule->upstream, std::move(head), limits, request.info.authorization, wait);
        if (!response) co_return service_failed(request, response.error());
        request.info.reached_no_server = report_if_no_server(request, rule->upstream, response->head);
        response->head = http::for_client(response->head, {});
        if (response->head.status >= 300)
            co_return Rejection{core::make_problem(core::ProblemKind::unauthorized),
                                std::make_shared<codec::BufferedResponse>(std::move(*response))};
        auto values = read_forwarded_values(*rule, std::move(*response));
        if (!values) co_return caller_not_named(request, values.error());
        request.authorization = std::move(*values);
    }
    co_return Result<void, Rejection>();
}

}  // namespace oncegate::proxy
