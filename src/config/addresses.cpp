#include "config/addresses.hpp"

#include <fmt/format.h>
#include <sys/un.h>

#include <algorithm>
#include <boost/url/authority_view.hpp>
#include <boost/url/parse.hpp>

#include "base/cidr.hpp"
#include "base/text/ascii.hpp"
#include "config/units.hpp"
#include "http/known_fields.hpp"

namespace oncegate::config {

namespace {

bool is_ipv6(std::string_view text) { return text.contains(':') && base::canonical_address(text); }

bool is_dns_name(std::string_view text) {
    if (text.empty() || text.size() > 253) return false;
    std::size_t label_length = 0;
    for (const char c : text) {
        if (c == '.') {
            if (label_length == 0) return false;
            label_length = 0;
            continue;
        }
        const bool allowed = base::is_alpha(c) || base::is_digit(c) || c == '-' || c == '_';
        if (!allowed || ++label_length > 63) return false;
    }
    return label_length > 0;
}

struct HostAndPort {
    std::string_view host;  ///< A host name or IP address. An IPv6 address is stored without its brackets.
    std::optional<std::uint16_t> port;
};

/// Parses `host[:port]` (RFC 3986, section 3.2). Returns nullopt if it is malformed or has user information.
std::optional<HostAndPort> split_host(std::string_view text) {
    // Boost 1.81 rejects a host name that starts with an IPv4 address, such as 10.0.0.1.example. As a workaround,
    // prepend "x" to the name for parsing. The returned host does not include the "x".
    const bool bracketed = text.starts_with('[');
    const auto input = fmt::format("{}{}", bracketed ? "" : "x", text);
    const auto authority = boost::urls::parse_authority(input);
    if (!authority || authority->has_userinfo()) return std::nullopt;
    const auto length = authority->encoded_host().size();
    const auto host = bracketed ? text.substr(1, length - 2) : text.substr(0, length - 1);
    if (bracketed && !is_ipv6(host)) return std::nullopt;
    if (!authority->has_port()) return HostAndPort{host, std::nullopt};
    const auto port = parse_integer(authority->port());
    if (!port || *port > 65'535) return std::nullopt;
    return HostAndPort{host, static_cast<std::uint16_t>(*port)};
}

/// Parses `unix:/PATH`. The path must fit in `sockaddr_un`.
Result<base::Endpoint, Error> parse_unix_server(std::string_view url) {
    const auto path = url.substr(std::string_view("unix:").size());
    if (!path.starts_with('/') || path.ends_with('/')) {
        return Error{fmt::format(
            "'{}' is not a valid unix socket address; use unix:/PATH with the absolute path of the socket", url)};
    }
    if (path.contains(":/")) {
        return Error{
            fmt::format("'{}' must not contain ':/'; a request path cannot be appended to the socket path", url)};
    }
    if (path.size() >= sizeof(sockaddr_un::sun_path)) {
        return Error{fmt::format("the unix socket path exceeds the maximum length of {} bytes",
                                 sizeof(sockaddr_un::sun_path) - 1)};
    }
    return base::Endpoint{"", 80, "localhost", base::Endpoint::Scheme::http, std::string(path)};
}

}  // namespace

std::string redact_url(std::string_view url) {
    const auto at = url.rfind('@');
    if (at == std::string_view::npos) return std::string(url);
    auto rest = url;
    const auto scheme = base::take_while(rest, base::is_alpha);
    if (!rest.starts_with("://")) return fmt::format("***{}", url.substr(at));
    rest.remove_prefix(3);
    // A password can contain an unescaped "/", so the "@" belongs to the path only if a valid host precedes it.
    if (is_host_with_port(rest.substr(0, rest.find_first_of("/?#")))) return std::string(url);
    return fmt::format("{}://***{}", scheme, url.substr(at));
}

Result<base::BindAddress, Error> parse_bind(std::string_view text) {
    const auto invalid = [&](std::string_view reason) {
        return Error{fmt::format("'{}'{}", redact_url(text), reason)};
    };
    if (const auto parts = split_host(text); parts && parts->port) {
        const auto address = base::canonical_address(parts->host);
        if (address || parts->host.empty() || parts->host == "*")
            return base::BindAddress{address.value_or(""), *parts->port};
        if (is_dns_name(parts->host))
            return invalid(" contains a host name; use an IP address, such as 127.0.0.1:8080");
    }
    if (text.starts_with("unix:")) return invalid(": only server.listeners can use a unix socket; use ADDRESS:PORT");
    if (has_invalid_port(text)) return invalid(" has an invalid port; use a port between 0 and 65535");
    return invalid(" is not a valid address; use ADDRESS:PORT, such as 0.0.0.0:8080 or \"[::1]:8080\"");
}

bool binds_overlap(std::string_view a, std::string_view b) {
    if (a.starts_with("unix:")) return a == b;
    const auto first = parse_bind(a);
    const auto second = parse_bind(b);
    if (!first || !second || first->port != second->port || first->port == 0) return false;
    const auto covers = [](std::string_view outer, std::string_view inner) {
        return outer.empty() || outer == inner || outer == (is_ipv6(inner) ? "::" : "0.0.0.0");
    };
    return covers(first->host, second->host) || covers(second->host, first->host);
}

bool has_invalid_port(std::string_view address) {
    const auto digits = address.substr(address.rfind(':') + 1);
    if (digits.empty() || digits == address || !std::ranges::all_of(digits, base::is_digit)) return false;
    const auto port = parse_integer(digits);
    return !port || *port == 0 || *port > 65'535;
}

Result<base::Endpoint, Error> parse_server(std::string_view url) {
    if (url.starts_with("unix:")) return parse_unix_server(url);
    const auto invalid = [&](std::string_view reason) { return Error{fmt::format("'{}'{}", redact_url(url), reason)}; };
    if (!has_http_scheme(base::to_lower(url)) && !is_h2c(url))
        return invalid(" must start with http://, https://, h2c:// or unix:");
    auto authority = url.substr(url.find("//") + 2);
    if (authority.ends_with('/')) authority.remove_suffix(1);
    if (authority.starts_with("unix:")) return invalid(" is not a valid unix socket address; use unix:/PATH");
    if (authority.find_first_of(" \t") != std::string_view::npos) {
        return invalid(" must not contain whitespace; server parameters such as weights are not supported");
    }
    if (authority.find_first_of("/?#@") != std::string_view::npos) {
        return invalid(
            " must not contain a path, query, fragment or credentials; specify only the scheme, host and port");
    }
    if (has_invalid_port(authority)) return invalid(" has an invalid port; use a port between 1 and 65535");
    const auto parts = split_host(authority);
    if (!parts || !is_host(parts->host)) return invalid(" has an invalid host or port");
    const bool https = base::iequals(url.substr(0, 6), "https:");
    return base::Endpoint{std::string(parts->host), parts->port.value_or(https ? 443 : 80), std::string(authority),
                          https ? base::Endpoint::Scheme::https : base::Endpoint::Scheme::http, ""};
}

Result<ServiceUrl, Error> parse_service_url(std::string_view url) {
    const auto invalid = [&](std::string_view reason) {
        return Error{fmt::format("'{}' {}", redact_url(url), reason)};
    };
    if (!has_http_scheme(url)) return invalid("is not an http:// or https:// URL");
    if (url.contains('#')) return invalid("must not contain a fragment");
    const auto origin = url.substr(0, url.find_first_of("/?", url.find("//") + 2));
    if (redact_url(url) != url) return invalid("must not contain credentials");
    const auto server = parse_server(origin);
    if (!server) return server.error();
    const auto target = url.substr(origin.size());
    if (!is_request_target(target))
        return invalid("contains a space, control or non-ASCII character; percent-encode it");
    return ServiceUrl{*server, fmt::format("{}{}", target.starts_with('/') ? "" : "/", target)};
}

Result<ServiceUrl, Error> parse_key_url(std::string_view url) {
    auto parsed = parse_service_url(url);
    if (!parsed || parsed->server.is_https() || base::is_loopback(parsed->server.host)) return parsed;
    return Error{fmt::format("'{}' must use https; keys are fetched over http only from a loopback address", url)};
}

bool is_h2c(std::string_view url) { return base::iequals(url.substr(0, 6), "h2c://"); }

bool has_http_scheme(std::string_view url) { return url.starts_with("http://") || url.starts_with("https://"); }

bool is_host_with_port(std::string_view text) {
    const auto parts = split_host(text);
    return parts && is_host(parts->host) && parts->port != std::uint16_t{0};
}

bool is_host(std::string_view text) { return is_dns_name(text) || is_ipv6(text); }

bool is_host_pattern(std::string_view text) {
    if (text.starts_with("*.")) return is_dns_name(text.substr(2));
    return is_host(text) || (text.starts_with('[') && text.ends_with(']') && is_ipv6(text.substr(1, text.size() - 2)));
}

bool is_request_target(std::string_view text) {
    return std::ranges::all_of(text, [](char c) { return c > ' ' && c < 0x7f && c != '#'; });
}

bool is_http_url(std::string_view text) {
    const auto url = parse_service_url(text);
    return url && boost::urls::parse_origin_form(url->target).has_value();
}

bool is_json_pointer(std::string_view text) {
    if (!text.empty() && text.front() != '/') return false;
    for (std::size_t i = 0; i < text.size(); ++i) {
        if (text[i] == '~' && (i + 1 == text.size() || (text[i + 1] != '0' && text[i + 1] != '1'))) return false;
    }
    return true;
}

Result<void, Error> check_identity_header(std::string_view name) {
    const auto known = http::known_field(name);
    using http::FieldTrait;
    if (known.is(FieldTrait::hop_by_hop | FieldTrait::framing))
        return Error{"cannot identify a request because it is a hop-by-hop or message framing header"};
    if (known.is(FieldTrait::proxy_only)) return Error{"is reserved for use by the proxy"};
    if (known.id == http::FieldId::idempotency_outcome) return Error{"is a response header; use a request header"};
    if (base::iequals(name, "Forwarded") || base::iequals(name, "X-Forwarded-For"))
        return Error{
            "can be spoofed by clients; to scope keys by client address, use client_ip and server.trusted_proxies"};
    return {};
}

}  // namespace oncegate::config
