#include "proxy/filters/cors.hpp"

namespace oncegate::proxy {

namespace {

http::Credentials credentials_mode(const config::Cors& cors) {
    return cors.allow_credentials ? http::Credentials::included : http::Credentials::omitted;
}

/// Returns the value of Access-Control-Expose-Headers: the headers that scripts may read in addition to the
/// CORS-safelisted response headers of the Fetch standard.
std::string exposed_headers(const config::Route& route) {
    std::string names;
    if (route.policy) {
        http::add_field_name(names, route.policy->replay.marker);
        http::add_field_name(names, "Idempotency-Recorded");
        http::add_field_name(names, "Idempotency-Refreshed");
        http::add_field_name(names, "Idempotency-Suspected");
    }
    for (const auto name : {"Retry-After", "Link", "Location", "WWW-Authenticate"}) http::add_field_name(names, name);
    for (const auto& name : route.cors->expose_headers) http::add_field_name(names, name);
    return names;
}

std::string allowed_methods(const config::Route& route, std::string_view requested) {
    std::string names(route.match.methods.empty() ? requested : std::string_view());
    for (const auto& method : route.match.methods) names.append(names.empty() ? "" : ", ").append(method);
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

}  // namespace

std::optional<http::CorsHeaders> cors_fields(const config::Route& route, const http::RequestHead& head) {
    if (!route.cors) return std::nullopt;
    http::CorsHeaders headers;
    headers.credentials = credentials_mode(*route.cors);
    const auto origin = http::request_origin(head);
    if (!origin) return headers;
    headers.allow_origin =
        http::allowed_origin(route.cors->allow_origins, headers.credentials, *origin).value_or(std::string());
    if (!headers.allow_origin.empty()) headers.expose = exposed_headers(route);
    return headers;
}

Task<void> respond_to_preflight(Downstream& client, const config::Route& route) {
    http::PreflightResponse response;
    response.cors = *cors_fields(route, client.request());
    response.methods = allowed_methods(route, http::preflight_method(client.request()).value_or(std::string_view()));
    response.headers = allowed_headers(route);
    response.max_age_s = std::chrono::floor<std::chrono::seconds>(route.cors->max_age).count();
    http::ResponseHead head;
    head.status = 204;
    head.reason = "No Content";
    head.fields = response.fields();
    co_await client.send(std::move(head), std::string_view());
}

}  // namespace oncegate::proxy
