#pragma once
// Parses and validates the addresses, URLs and JSON pointers in configuration values. The checks are purely syntactic:
// they do not resolve host names or open sockets.

#include <string>
#include <string_view>

#include "base/endpoint.hpp"
#include "base/result.hpp"

namespace oncegate::config {

/// Checks that a policy may use the header `name` in `key.from`, `scope` or `fingerprint.include`. Returns an error for
/// headers that cannot reliably identify a request, such as hop-by-hop headers and X-Forwarded-For.
Result<void, Error> check_identity_header(std::string_view name);

/// Parses a listen address such as `127.0.0.1:9901`, `[::1]:9901`, `*:8080` or `:8080`.
Result<base::BindAddress, Error> parse_bind(std::string_view text);

/// Returns true if two bind addresses conflict: they have the same port, and the IP addresses are equal or one is a
/// wildcard that covers the other. `*` and an empty host cover IPv4 and IPv6; `0.0.0.0` and `[::]` cover only their own
/// family. Returns false for port 0 or a malformed address. Unix sockets conflict if their paths are equal.
bool binds_overlap(std::string_view a, std::string_view b);

/// Returns true if the address ends in a numeric port that is 0, exceeds 65535 or has a leading zero.
bool has_invalid_port(std::string_view address);

/// Replaces the user name and password in a URL or address with "***". The input may be malformed. Every error message
/// that quotes a URL must use this function, because configuration errors are logged.
std::string redact_url(std::string_view url);

/// Parses `http[s]://HOST[:PORT][/]` or `unix:/PATH`.
Result<base::Endpoint, Error> parse_server(std::string_view url);

struct ServiceUrl {
    base::Endpoint server;
    std::string target;  ///< The path and query. It starts with "/".
};

/// Parses `http[s]://HOST[:PORT][/PATH][?QUERY]`.
Result<ServiceUrl, Error> parse_service_url(std::string_view url);

/// Parses a URL from which JWT keys are fetched. Plain HTTP is allowed only for a loopback host, because an attacker on
/// the network could replace the keys.
Result<ServiceUrl, Error> parse_key_url(std::string_view url);

/// Returns true for a DNS name or an IP address. An IPv6 address must not be in brackets.
bool is_host(std::string_view text);

/// Returns true for `HOST[:PORT]`. An IPv6 address must be in brackets.
bool is_host_with_port(std::string_view text);

/// Returns true for a DNS name, a wildcard such as `*.example.com`, or an IP address. A port is not allowed.
bool is_host_pattern(std::string_view text);

/// Returns true if the text is safe to send in a request line: visible ASCII characters other than `#`.
bool is_request_target(std::string_view text);

bool has_http_scheme(std::string_view url);
/// Returns true for an `h2c://` URL, which parse_server() reads as `http://`. It also selects HTTP/2.
bool is_h2c(std::string_view url);
bool is_http_url(std::string_view text);
bool is_json_pointer(std::string_view text);

}  // namespace oncegate::config
