#include "proxy/filters/cors.hpp"

#include "core/credentials/names.hpp"
#include "http/field_values.hpp"
#include "http/routing/rewrite.hpp"
#include "http/target.hpp"
#include "proxy/routing.hpp"
#include "proxy/subrequest.hpp"
#include "proxy/upstream_request.hpp"

namespace oncegate::proxy {

namespace {

constexpr std::string_view requested_headers_field = "Access-Control-Request-Headers";
constexpr std::string_view allowed_headers_field = "Access-Control-Allow-Headers";

/// Returns the value of Access-Control-Expose-Headers: the headers that scripts may read in addition to the
/// CORS-safelisted response headers of the Fetch standard.
std::string exposed_headers(const config::Route& route) {
    std::string names;
    if (route.policy) {
        http::add_field_name(names, core::replay_marker);
        http::add_field_name(names, "Idempotency-Recorded");
        http::add_field_name(names, "Idempotency-Refreshed");
    }
    http::add_field_name(names, "Retry-After");
    if (!route.cors) return names;
    for (const auto name : {"Link", "Location", "WWW-Authenticate"}) http::add_field_name(names, name);
    for (const auto& name : route.cors->expose_headers) http::add_field_name(names, name);
    return names;
}

std::string allowed_headers(const config::Route& route) {
    std::string names;
    if (route.policy) {
        for (const auto& alternative : route.policy->key.from) {
            for (const auto& location : alternative) {
                if (location.kind == core::KeyLocation::Kind::header) http::add_field_name(names, location.name);
            }
        }
        for (const auto& part : route.policy->scope) {
            if (part.kind == core::ScopePart::Kind::header) http::add_field_name(names, part.name);
            if (part.kind == core::ScopePart::Kind::caller) http::add_field_name(names, "Authorization");
        }
    }
    for (const auto field : route.match.headers) http::add_field_name(names, field.name);
    if (route.jwt) http::add_field_name(names, route.jwt->header);
    http::add_field_name(names, "Content-Type");
    for (const auto& name : route.cors->allow_headers) http::add_field_name(names, name);
    return names;
}

http::CorsHeaders configured_headers(const config::Route& route, const http::RequestHead& head) {
    http::CorsHeaders headers;
    headers.credentials = route.cors->allow_credentials ? http::Credentials::included : http::Credentials::omitted;
    const auto origin = http::request_origin(head);
    if (!origin) return headers;
    headers.allow_origin =
        http::allowed_origin(route.cors->allow_origins, headers.credentials, *origin).value_or(std::string());
    if (!headers.allow_origin.empty()) headers.expose = exposed_headers(route);
    return headers;
}

/// Returns true if a POST to the URL of `preflight` has a route without a `cors` block that allows the origin.
bool has_stricter_post(const routing::Router& router, http::RequestHead preflight) {
    preflight.fields.set("Access-Control-Request-Method", "POST");
    const auto is_stricter = [](const config::Route& route, const http::RequestHead& request) {
        return !route.cors || configured_headers(route, request).allow_origin.empty();
    };
    return routing::announced_route(router, preflight, is_stricter).has_value();
}

/// Returns the Origin of a request whose CORS headers depend on the upstream's preflight response.
std::optional<std::string_view> foreign_origin(const Downstream& client, const config::Route& route) {
    const auto& head = client.request();
    const auto origin = http::request_origin(head);
    if (!origin || !inherits_cors(route, head) || head.fields.find("Sec-Fetch-Site") == "same-origin" ||
        *origin == std::string(client.scheme()).append("://").append(client.host()))
        return std::nullopt;
    return origin;
}

/// Returns the same key for a request on `route` and for its preflight. Like a browser's, it covers the whole URL.
base::Digest cache_key(const Downstream& client, const config::Route& route) {
    const auto& head = client.request();
    base::Sha256 hash;
    hash.update_prefixed(route.name);
    hash.update_prefixed(http::preflight_method(head).value_or(head.method));
    hash.update_prefixed(http::effective_host(head));
    hash.update_prefixed(head.target);
    for (const auto* name : {"Origin", "X-Forwarded-Host"})
        hash.update_prefixed(head.fields.combined(name).value_or(""));
    return hash.finish();
}

bool is_unavailable(const SubrequestResult& response) {
    return !response || response->head.status >= 500 || response->head.status == 429;
}

bool allows_origin(const http::ResponseHead& response, const http::RequestHead& request) {
    return response.status / 100 == 2 &&
           http::allows_origin(response.fields, http::request_origin(request).value_or(""));
}

/// Sends a preflight to the route's upstream, and applies the route's header settings to the response.
Task<SubrequestResult> exchange(const RequestContext& request, http::RequestHead head) {
    auto response = co_await subrequest(request, std::move(head));
    if (response) {
        response->head = http::for_client(response->head, {});
        request.edit_response(response->head);
    }
    co_return response;
}

/// Like exchange(), for a preflight from which the key headers were removed. If it lists no header, it first asks about
/// Content-Type, because an upstream that copies the list into its response may fail without one.
Task<SubrequestResult> ask_upstream(const RequestContext& request, http::RequestHead head) {
    if (!head.fields.contains(requested_headers_field)) {
        auto with_list = head;
        with_list.fields.add(requested_headers_field, "content-type");
        auto response = co_await exchange(request, std::move(with_list));
        if (is_unavailable(response) || allows_origin(response->head, head)) co_return response;
        const auto allowed = base::to_lower(response->head.fields.combined(allowed_headers_field).value_or(""));
        if (allowed.contains("content-type")) co_return response;  // The origin was refused.
    }
    co_return co_await exchange(request, std::move(head));
}

/// Removes the key headers from Access-Control-Request-Headers, and returns their names.
std::string take_key_headers(http::Fields& fields, const core::KeyRule& rule) {
    std::string keys;
    std::string others;
    const auto names = fields.combined(requested_headers_field).value_or("");
    http::for_each_element(names, [&](std::string_view name) {
        if (core::is_key_location(rule, core::KeyLocation::Kind::header, name)) return http::add_field_name(keys, name);
        // Some libraries accept only the format of browsers, which has no spaces.
        others.append(others.empty() ? "" : ",").append(name);
    });
    fields.remove(requested_headers_field);
    if (!others.empty()) fields.add(requested_headers_field, others);
    return keys;
}

Rejection preflight_failed(const RequestContext& request, const upstream::FetchError& error) {
    log_upstream_failure(request, request.route.upstream, error.kind, error.message);
    if (!error.kind) return rejection(core::ProblemKind::upstream_unreachable);
    const bool is_timeout = error.kind == codec::StreamError::Kind::timeout;
    return rejection(is_timeout ? core::ProblemKind::upstream_timeout : core::ProblemKind::upstream_failed);
}

}  // namespace

std::optional<http::CorsHeaders> cors_fields(ProcessContext& process, const Downstream& client,
                                             const config::Route& route) {
    if (route.cors) return configured_headers(route, client.request());
    const auto origin = foreign_origin(client, route);
    if (!origin) return std::nullopt;
    const auto known = process.preflights.find(cache_key(client, route));
    auto headers = http::inherited_headers(known.value_or(http::Fields()), *origin);
    headers.expose.append(", ").append(exposed_headers(route));
    return headers;
}

Task<void> forward_preflight(RequestContext& request, const config::Route& announced) {
    auto head = request.upstream_head();
    const auto key_headers = take_key_headers(head.fields, announced.policy->key);
    auto response = co_await ask_upstream(request, std::move(head));

    auto& cache = request.process.preflights;
    const auto key = cache_key(request.client, announced);
    if (is_unavailable(response)) {
        // The browser then sends its request, and the page can read the replay or the error.
        if (auto known = cache.find(key); known)
            response = codec::BufferedResponse{http::response_head(204, std::move(*known)), {}};
        if (!response) co_return co_await request.reject(preflight_failed(request, response.error()));
    } else if (allows_origin(response->head, request.head())) {
        cache.store(key, response->head.fields);
    } else {
        cache.erase(key);  // The refusal may concern only a header, so it says nothing about other requests.
    }
    if (allows_origin(response->head, request.head())) {
        http::extend_list(response->head.fields, allowed_headers_field, key_headers);
        http::extend_list(response->head.fields, "Vary", "Origin, Access-Control-Request-Headers");
    }
    co_await request.client.send(std::move(response->head), response->body);
}

Task<void> respond_to_preflight(Downstream& client, const routing::Router& router, const config::Route& route) {
    http::PreflightResponse response;
    response.cors = configured_headers(route, client.request());
    // A browser caches the grant for the URL, whose other methods can belong to other routes.
    // A page can also request the method "*", whose grant would apply to all methods.
    if (const auto method = http::preflight_method(client.request()); method && method != "*")
        response.methods = *method;
    // POST needs no grant of its method, so the cached headers alone would let a page send it without a preflight.
    response.is_cacheable = !has_stricter_post(router, client.request());
    response.headers = allowed_headers(route);
    return client.send(http::response_head(204, response.fields()), {});
}

}  // namespace oncegate::proxy
