#include "http/routing/cors.hpp"

#include <algorithm>

#include "http/field_values.hpp"

namespace oncegate::http {

namespace {

constexpr std::string_view allow_origin_field = "Access-Control-Allow-Origin";
constexpr std::string_view allow_credentials_field = "Access-Control-Allow-Credentials";
constexpr std::string_view expose_field = "Access-Control-Expose-Headers";
constexpr std::string_view private_mark = "Oncegate-Cors-Private";

bool list_contains(std::string_view list, std::string_view name) {
    bool found = false;
    for_each_element(list, [&](std::string_view element) { found = found || base::iequals(element, name); });
    return found;
}

void vary_by_origin(Fields& fields) {
    const auto vary = fields.combined("Vary").value_or(std::string());
    if (!list_contains(vary, "Origin") && !list_contains(vary, "*")) fields.add("Vary", "Origin");
}

bool is_scheme(std::string_view text) {
    return !text.empty() && text.front() >= 'a' && text.front() <= 'z' &&
           std::all_of(text.begin(), text.end(), [](char c) {
               return (c >= 'a' && c <= 'z') || base::is_digit(c) || c == '+' || c == '-' || c == '.';
           });
}

bool is_host_char(char c) { return (c >= 'a' && c <= 'z') || base::is_digit(c) || c == '-' || c == '.' || c == '_'; }

bool is_ipv6_char(char c) { return base::is_digit(c) || (c >= 'a' && c <= 'f') || c == ':' || c == '.'; }

/// Returns the host at the start of `authority`, including IPv6 brackets, or an empty view if there is no valid host.
std::string_view leading_host(std::string_view authority) {
    auto rest = authority;
    if (!base::consume(rest, '[')) return base::take_while(rest, is_host_char);
    const auto address = base::take_while(rest, is_ipv6_char);
    return !address.empty() && rest.starts_with(']') ? authority.substr(0, address.size() + 2) : std::string_view();
}

Result<void, Error> validate_port(std::string_view scheme, std::string_view port) {
    if (port.starts_with('0') || !base::parse_integer<std::uint16_t>(port))
        return Error{"has an invalid port; use a number from 1 to 65535"};
    if ((scheme == "https" && port == "443") || (scheme == "http" && port == "80")) {
        return Error{"includes the default port, which browsers omit; remove the port"};
    }
    return {};
}

}  // namespace

Result<void, Error> validate_origin(std::string_view text) {
    if (text == "null") return Error{"is unsafe because any sandboxed page or local file can send this origin"};
    if (std::any_of(text.begin(), text.end(), [](char c) { return c >= 'A' && c <= 'Z'; })) {
        return Error{"must be lower-case to match the origin that browsers send"};
    }
    if (text.contains('*')) return Error{"contains a wildcard; list each origin in full"};
    const auto colon = text.find("://");
    if (colon == std::string_view::npos || !is_scheme(text.substr(0, colon))) {
        return Error{"is not a valid origin; use the form https://shop.example"};
    }
    const auto authority = text.substr(colon + 3);
    if (authority.contains('/')) return Error{"must not have a path or a trailing slash"};
    const auto host = leading_host(authority);
    if (host.empty()) return Error{"is not a valid origin; use the form https://shop.example"};
    const auto rest = authority.substr(host.size());
    if (rest.empty()) return {};
    if (rest.front() != ':') return Error{"is not a valid origin; use the form https://shop.example"};
    return validate_port(text.substr(0, colon), rest.substr(1));
}

std::optional<std::string_view> request_origin(const RequestHead& head) {
    if (head.fields.count("Origin") != 1) return std::nullopt;
    const auto origin = head.fields.find("Origin");
    return origin->empty() ? std::nullopt : origin;
}

std::optional<std::string_view> preflight_method(const RequestHead& head) {
    if (head.method != "OPTIONS" || !request_origin(head)) return std::nullopt;
    if (head.fields.count("Access-Control-Request-Method") != 1) return std::nullopt;
    const auto method = head.fields.find("Access-Control-Request-Method");
    return base::is_token(*method) ? method : std::nullopt;
}

std::optional<std::string> allowed_origin(const std::vector<std::string>& allowed, Credentials credentials,
                                          std::string_view origin) {
    const auto is_listed = [&](std::string_view value) { return std::ranges::contains(allowed, value); };
    if (is_listed("*") && credentials == Credentials::omitted) return "*";
    if (origin != "*" && is_listed(origin)) return std::string(origin);
    return std::nullopt;
}

void CorsHeaders::apply(Fields& fields) const {
    if (is_inherited() && allow_origin.empty() && !fields.contains(allow_origin_field)) return;
    vary_by_origin(fields);
    if (!is_inherited()) fields.remove(expose_field);
    if (!is_inherited() || !allows_origin(fields, origin)) {
        for (const auto name : {allow_origin_field, allow_credentials_field}) fields.remove(name);
        if (allow_origin.empty()) return;
        fields.add(allow_origin_field, allow_origin);
        if (credentials == Credentials::included) fields.add(allow_credentials_field, "true");
    }
    extend_list(fields, expose_field, expose);
}

void CorsHeaders::mark_if_private(Fields& fields) const {
    if (is_inherited() && !allows_origin(fields, origin)) fields.add(private_mark, "?1");
}

bool take_private_mark(Fields& fields) { return fields.contains(private_mark) && fields.remove(private_mark) > 0; }

bool allows_origin(const Fields& fields, std::string_view origin) {
    const auto allowed = fields.combined(allow_origin_field);
    return allowed == "*" || allowed == origin;
}

CorsHeaders inherited_headers(const Fields& fields, std::string_view origin) {
    CorsHeaders headers;
    headers.origin = origin;
    if (!allows_origin(fields, origin)) return headers;
    headers.allow_origin = fields.combined(allow_origin_field).value_or("");
    if (headers.allow_origin != "*" && fields.combined(allow_credentials_field) == "true")
        headers.credentials = Credentials::included;
    headers.expose = fields.combined(expose_field).value_or("");
    return headers;
}

Fields PreflightResponse::fields() const {
    Fields out;
    out.add("Vary", "Origin, Access-Control-Request-Method, Access-Control-Request-Headers");
    if (cors.allow_origin.empty()) return out;
    cors.apply(out);
    // Access-Control-Expose-Headers is unnecessary here, because browser scripts cannot read a preflight response.
    out.remove(expose_field);
    out.add("Access-Control-Allow-Methods", methods);
    if (!headers.empty()) out.add("Access-Control-Allow-Headers", headers);
    out.add("Access-Control-Max-Age", is_cacheable ? "600" : "0");
    return out;
}

void add_field_name(std::string& list, std::string_view name) {
    if (name.empty() || list_contains(list, name)) return;
    list.append(list.empty() ? "" : ", ").append(name);
}

void extend_list(Fields& fields, std::string_view field, std::string_view names) {
    auto list = fields.combined(field).value_or("");
    for_each_element(names, [&](std::string_view name) { add_field_name(list, name); });
    if (!list.empty()) fields.set(field, list);
}

}  // namespace oncegate::http
