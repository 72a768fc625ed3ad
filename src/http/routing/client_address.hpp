#pragma once
// Determines the client's address, scheme, host and certificate identity, and reads and writes them in the Forwarded
// header (RFC 7239). Forwarding headers are used only as far as the peer is trusted.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/cidr.hpp"
#include "http/message.hpp"

namespace oncegate::http {

/// The remote end of a client connection. The referenced strings must outlive this object.
struct Peer {
    std::string_view address;          ///< IP address without port or brackets; empty for a unix socket.
    std::string_view scheme = "http";  ///< The listener's scheme, "http" or "https".
    /// What the peer may report about the client's request. Each level includes the preceding ones.
    enum class Trust : std::uint8_t {
        none,
        scheme,
        host,     ///< The level of a loopback or Unix socket peer.
        trusted,  ///< Also the client address. The level of a peer in `trusted_proxies`.
    };
    Trust trust = Trust::none;
};

/// Returns the canonical IP address in `node`, one entry of a forwarding header such as `192.0.2.7:80`, `2001:db8::1`
/// or `[2001:db8::1]:80`. Returns nullopt for a host name, `unknown` or an obfuscated identifier (RFC 7239, section 6).
std::optional<std::string> parse_node_address(std::string_view node);

/// Returns the first address of X-Forwarded-For, Forwarded or X-Real-IP, in that order, or else the peer's address. An
/// entry of X-Forwarded-For that is not an address is returned unchanged. Any client can forge the result.
std::string claimed_address(const Peer& peer, const Fields& fields);

/// Returns the client's canonical IP address, for the access log and `scope: client_ip`.
///
/// An untrusted peer is itself the client. For a trusted peer, X-Forwarded-For is read from right to left, and the
/// first untrusted address is the client. If an element is not an address (such as `unknown` or `_hidden`), the search
/// stops and returns the last valid address.
///
/// Without X-Forwarded-For, the `for` parameters of Forwarded (RFC 7239) are used instead, unless any part of that
/// header is malformed. Because X-Forwarded-For takes precedence, a trusted proxy that sets only Forwarded must strip
/// X-Forwarded-For from incoming requests.
std::string client_address(const Peer& peer, const Fields& fields, const std::vector<base::Cidr>& trusted);

/// Returns true for X-Forwarded-Proto and its equivalents, such as X-Forwarded-Ssl.
bool is_scheme_field(std::string_view name);

/// Returns "http" or "https" if is_scheme_field() is true for `field` and its first element is valid. Otherwise returns
/// nullopt.
std::optional<std::string_view> reported_scheme(const FieldView& field);

/// Returns "https" if the listener uses TLS or a peer with Trust::scheme reports an HTTPS client, and "http" otherwise.
/// Uses X-Forwarded-Proto, or else an equivalent header, or else `proto` from the client's Forwarded element.
std::string_view client_scheme(const Peer& peer, const Fields& fields, const std::vector<base::Cidr>& trusted);

/// Returns the first element of an X-Forwarded-Host value, or nullopt if it is not a host with an optional port.
std::optional<std::string_view> reported_host(std::string_view value);

/// Returns reported_host() if the peer has Trust::host, and otherwise the request's host. It points into `head`.
std::string_view client_host(const Peer& peer, const RequestHead& head);

/// Returns true if the peer reports a scheme or host that is replaced with another because the peer is not trusted.
bool has_untrusted_report(const Peer& peer, const RequestHead& head);

/// Returns the identity of a verified certificate for `scope: client_cert`. To keep the identity stable across
/// certificate renewals, the first available of these values is used:
/// 1. The URI names, as in "uri:spiffe://example/pay".
/// 2. The subject, as in "subject:CN=pay,O=Example".
/// 3. The other names, as in "dns:pay.example".
/// 4. "sha256:" followed by the fingerprint.
///
/// Multiple names are sorted and joined by ", ". `subject` is in RFC 2253 format, `names` are the subject alternative
/// names prefixed with "dns:", "uri:" or "email:", and `fingerprint` is a hexadecimal SHA-256 hash.
std::string certificate_identity(std::string_view subject, const std::vector<std::string>& names,
                                 std::string_view fingerprint);

/// The element that one proxy added to the Forwarded header. Missing parameters are empty strings.
struct ForwardedElement {
    std::string node;   ///< Value of `for`, unquoted: "192.0.2.7", "[2001:db8::1]:4711", "unknown", "_hidden".
    std::string proto;  ///< Value of `proto`, unquoted.
    std::string host;   ///< Value of `host`, unquoted; repeated values are separated by commas.
};

/// Returns the elements of all Forwarded lines in order, or an empty list if the header is absent. Returns nullopt on
/// any syntax error, because the elements can then no longer be attributed to individual proxies. More than 1,000
/// elements count as an error.
std::optional<std::vector<ForwardedElement>> parse_forwarded(const Fields& fields);

/// Returns `host` from the client's element of Forwarded, or an empty string if that is not a host with an optional
/// port.
std::string forwarded_host(const Fields& fields, const std::vector<base::Cidr>& trusted);

/// Returns true if an application could read a host other than `host` from Forwarded. For example, one that searches
/// the header for `host=` also finds it in `for="a;host=b"`.
bool forwards_other_host(const Fields& fields, std::string_view host);

/// Appends `for=...;host=...;proto=...` to `text`. An empty address is written as `unknown`, and an empty host is
/// omitted. An IPv6 `address` must not have brackets.
void append_forwarded(std::string& text, std::string_view address, std::string_view host, std::string_view scheme);

}  // namespace oncegate::http
