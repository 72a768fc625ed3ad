#pragma once
// The shapes of addresses, URLs and pointers that configuration values may have. Checks text only: nothing is resolved
// or opened.

#include <cstdint>
#include <string>
#include <string_view>

#include "base/endpoint.hpp"
#include "base/result.hpp"

namespace oncegate::config {

/// Fails if the request header `name` cannot be part of a key, scope or fingerprint.
Result<void, Error> check_identity_header(std::string_view name);

struct BindAddress {
    std::string address;  ///< In canonical form. Empty means every address of both families.
    std::uint16_t port = 0;

    bool is_loopback() const { return address.starts_with("127.") || address == "::1"; }
};

/// Parses `127.0.0.1:9901`, `[::1]:9901`, `*:8080` or `:8080`.
Result<BindAddress, Error> parse_bind(std::string_view text);

/// Whether the system cannot bind both: the same port, and addresses that are equal or of which one is a wildcard over
/// the other. `*` and an empty host are every address of both families, `0.0.0.0` and `[::]` those of their own. Never
/// for port 0 or a malformed address.
bool binds_overlap(std::string_view a, std::string_view b);

/// Whether what is wrong with an address is the number of its port: not from 1 to 65535.
bool has_invalid_port(std::string_view address);

/// Parses `http[s]://HOST[:PORT][/]` or `unix:/PATH`.
Result<base::Endpoint, Error> parse_server(std::string_view url);

struct ServiceUrl {
    base::Endpoint server;
    std::string target;  ///< The path and query. It starts with "/".
};

/// Parses `http[s]://HOST[:PORT][/PATH][?QUERY]`.
Result<ServiceUrl, Error> parse_service_url(std::string_view url);

/// A DNS name or an IP address, IPv6 without brackets.
bool is_host(std::string_view text);

/// A host as above, IPv6 in brackets, with or without a port.
bool is_host_with_port(std::string_view text);

/// `api.example.com`, `*.example.com` or an IP address, without a port.
bool is_host_pattern(std::string_view text);

/// Visible ASCII without `#`: what may stand in a request line.
bool is_request_target(std::string_view text);

bool has_http_scheme(std::string_view url);
bool is_http_url(std::string_view text);
bool is_json_pointer(std::string_view text);

}  // namespace oncegate::config
