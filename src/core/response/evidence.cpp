#include "core/response/evidence.hpp"

#include <algorithm>
#include <array>

#include "base/text/ascii.hpp"
#include "http/content_coding.hpp"
#include "http/structured_field.hpp"

namespace oncegate::core {

namespace {

/// The proxy error types that occur before a connection exists (RFC 9209, section 2.3).
constexpr auto connect_errors = std::to_array<std::string_view>(
    {"dns_timeout", "dns_error", "destination_not_found", "destination_unavailable", "destination_ip_prohibited",
     "destination_ip_unroutable", "connection_refused", "connection_timeout", "connection_limit_reached"});

bool states_no_attempt(std::string_view proxy_status) {
    // A list with one member is also an item.
    const auto member = http::sf::parse_item(proxy_status);
    if (!member) return false;
    bool is_connect_error = false;
    bool has_no_attempts = false;
    for (const auto& [name, value] : member->parameters) {
        if (name == "received-status") return false;
        if (name == "attempts") has_no_attempts = value == http::sf::BareItem(std::int64_t{0});
        if (const auto* type = std::get_if<http::sf::Token>(&value); type != nullptr && name == "error")
            is_connect_error = std::ranges::contains(connect_errors, type->text);
    }
    return is_connect_error && has_no_attempts;
}

/// Recognizes an error that Envoy generated, unless its text shows that Envoy had no connection to a server.
bool is_envoy_error(const http::Fields& fields, std::string_view server, std::string_view body) {
    if (body.starts_with("upstream connect error or disconnect/reset before headers")) {
        const bool never_connected =
            body.contains("connection failure") || body.contains("connection timeout") || body.contains("overflow");
        return !never_connected || body.contains("retried");
    }
    // Envoy adds this header to the responses that it relays.
    return server.contains("envoy") && !fields.contains("x-envoy-upstream-service-time") &&
           body != "no healthy upstream";
}

/// Recognizes the gateways that respond with 503, instead of 502, if a server fails after it has received the request.
bool is_gateway_error(const http::ResponseHead& head, std::string_view body) {
    const auto server = base::to_lower(head.fields.find("Server").value_or(""));
    const bool is_varnish = server.starts_with("varnish") || head.reason == "Backend fetch failed";
    // Apache httpd sends this page if a FastCGI server, such as PHP-FPM, crashes.
    const bool is_apache = body.contains("request due to maintenance downtime or capacity");
    // Heroku's router sends this page if a dyno closes the connection (H13). A custom page appears in the same frame.
    const bool is_heroku = body.contains("herokucdn.com/error-pages/application-error.html") ||
                           (body.contains("<title>Application Error</title>") && body.contains("<iframe"));
    return is_varnish || is_apache || is_heroku || is_envoy_error(head.fields, server, body);
}

/// Recognizes the page that HAProxy sends if it cannot connect to a server, usually after retrying for several seconds.
bool is_haproxy_without_server(std::string_view body) {
    return body.starts_with(
        "<html><body><h1>503 Service Unavailable</h1>\nNo server is available to handle this request.\n");
}

bool is_heroku_maintenance(std::string_view body) {
    return body.contains("herokucdn.com/error-pages/maintenance-mode.html");
}

}  // namespace

Evidence find_evidence(const http::ResponseHead& head, std::string_view body,
                       std::optional<std::chrono::nanoseconds> delay) {
    if (head.status < 300) return Evidence::none;
    if (const auto proxy_status = head.fields.combined("Proxy-Status")) {
        if (((head.status >= 502 && head.status <= 504) || head.status == 529) && states_no_attempt(*proxy_status))
            return Evidence::not_forwarded;
        if (proxy_status->contains("error=")) return Evidence::gateway_error;
    }
    std::string decoded;
    if (const auto content = http::readable_content(head.fields, body, decoded)) body = *content;
    if (is_gateway_error(head, body)) return Evidence::gateway_error;
    const bool is_prompt = delay && *delay <= max_refusal_delay;
    const bool invites_retry = !head.fields.find("Retry-After").value_or("").empty();
    const bool is_known_refusal = is_haproxy_without_server(body) || is_heroku_maintenance(body);
    return is_prompt || invites_retry || is_known_refusal ? Evidence::refusal : Evidence::none;
}

}  // namespace oncegate::core
