#pragma once
// The loaded configuration, with references resolved and defaults applied. The settings are documented in
// deploy/docs/reference/configuration.md.

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/cidr.hpp"
#include "base/endpoint.hpp"
#include "core/policy/policy.hpp"
#include "http/routing/header_edits.hpp"
#include "http/routing/route_table.hpp"

namespace oncegate::config {

using std::chrono::milliseconds;

/// Paths of a PEM certificate and its private key. The certificate file may contain a chain, leaf first.
struct CertificateFiles {
    std::string certificate;
    std::string private_key;

    friend bool operator==(const CertificateFiles&, const CertificateFiles&) = default;
};

/// TLS settings of a listener. Client authentication applies to the whole listener, so that a client cannot bypass it
/// by sending a different server name (SNI).
struct ListenerTls {
    std::vector<CertificateFiles> certificates;  ///< Selected by SNI. The first is the default.
    std::string client_ca;                       ///< Path of a PEM file, or empty.
    base::ClientAuth client_auth = base::ClientAuth::none;

    friend bool operator==(const ListenerTls&, const ListenerTls&) = default;
};

struct Listener {
    std::string bind;  ///< For example, "0.0.0.0:8080".
    std::optional<ListenerTls> tls;
    bool proxy_protocol = false;  ///< Requires a PROXY protocol header (v1 or v2) on each connection.

    friend bool operator==(const Listener&, const Listener&) = default;
};

struct Limits {
    std::size_t request_head = 64U << 10;
    std::uint64_t request_body = 64ULL << 20;
    std::uint64_t memory_body = 1ULL << 20;
    std::uint64_t spool = 1ULL << 30;  ///< Total bytes of request bodies in temporary files, per process.
    std::size_t connections = 10'000;
    std::size_t in_flight = 10'000;

    friend bool operator==(const Limits&, const Limits&) = default;
};

struct Timeouts {
    milliseconds head{10'000};
    milliseconds body_idle{30'000};
    milliseconds keep_alive{75'000};
    milliseconds write_idle{30'000};
    milliseconds drain{30'000};

    friend bool operator==(const Timeouts&, const Timeouts&) = default;
};

struct Server {
    std::vector<Listener> listeners;
    std::size_t threads = 0;                  ///< 0 means one thread per core.
    std::vector<base::Cidr> trusted_proxies;  ///< Peers whose X-Forwarded-* and Forwarded headers are trusted.
    Limits limits;
    Timeouts timeouts;

    friend bool operator==(const Server&, const Server&) = default;
};

struct Admin {
    std::string bind = "127.0.0.1:9901";
    std::string token;  ///< Contents of `token_file`. Empty if no token is required.

    friend bool operator==(const Admin&, const Admin&) = default;
};

struct Store {
    std::string url = "sqlite:oncegate.db";
    std::string schema = "oncegate";
    std::size_t connections = 0;  ///< Connections per process. 0 selects the number automatically.
    milliseconds timeout{2'000};
    bool required = false;
    bool migrate = true;              ///< True for `migrate: auto`, false for `migrate: never`.
    std::string encryption_key_file;  ///< If empty, records are not encrypted.
    struct Cache {
        std::size_t bytes = 64U << 20;  ///< 0 disables the cache.
        milliseconds max_age{2'000};
        friend bool operator==(const Cache&, const Cache&) = default;
    };
    Cache cache;

    friend bool operator==(const Store&, const Store&) = default;
};

/// Active health checks: sends GET `path` to each server every `interval`. A 2xx or 3xx response is a success.
struct Health {
    std::string path;
    milliseconds interval{5'000};
    unsigned unhealthy_after = 3;  ///< Number of consecutive failures.
    unsigned healthy_after = 2;    ///< Number of consecutive successes.

    friend bool operator==(const Health&, const Health&) = default;
};

/// TLS settings for connections to an upstream's https:// servers.
struct UpstreamTls {
    std::string ca;           ///< Path of a PEM file. If empty, the system trust store is used.
    std::string server_name;  ///< If empty, the host in the server's URL is used.
    std::string certificate;  ///< Path of the client certificate. Must be set together with `private_key`.
    std::string private_key;
    bool verify = true;

    friend bool operator==(const UpstreamTls&, const UpstreamTls&) = default;
};

struct Upstream {
    std::string name;
    std::vector<base::Endpoint> servers;
    struct Timeouts {
        milliseconds connect{2'000};
        milliseconds response{30'000};
        milliseconds idle{60'000};

        friend bool operator==(const Timeouts&, const Timeouts&) = default;
    } timeouts;
    std::size_t max_connections = 256;
    base::Balance balance = base::Balance::round_robin;
    std::optional<Health> health;
    base::Ejection ejection;
    UpstreamTls tls;
    bool implicit = false;  ///< True if the loader created this upstream from an `authorize` URL.

    bool has_https() const { return std::ranges::any_of(servers, &base::Endpoint::is_https); }
    friend bool operator==(const Upstream&, const Upstream&) = default;
};

/// An effective policy value and its origin, as shown by `explain` and the policy page.
struct PolicyValue {
    std::string key;     ///< For example, "in_flight.wait".
    std::string value;   ///< Formatted as YAML.
    std::string origin;  ///< "default", "preset NAME", "policy NAME:LINE" or "route NAME:LINE".
};

/// Selects the Host header that is sent to the upstream.
struct HostRule {
    enum class Kind : std::uint8_t { preserve, upstream, name };
    Kind kind = Kind::preserve;
    std::string name;  ///< `HOST[:PORT]`. Used only with Kind::name.

    friend bool operator==(const HostRule&, const HostRule&) = default;
};

/// External authorization: a service must approve each request before the proxy processes it.
struct Authorize {
    std::size_t upstream = 0;          ///< Index into Config::upstreams. That upstream has exactly one server.
    std::string target;                ///< Path and query of the service URL.
    bool all_headers = true;           ///< Sends all end-to-end request headers to the service.
    std::vector<std::string> headers;  ///< Request headers to send if `all_headers` is false.
    std::vector<std::string> forward;  ///< Headers to copy from the service's response to the upstream request.
    milliseconds timeout{5'000};

    friend bool operator==(const Authorize&, const Authorize&) = default;
};

/// Verification settings for the token that supplies the `jwt:CLAIM` parts of a scope.
struct Jwt {
    std::vector<std::string> keys;        ///< Paths of PEM or JWKS files, which are reloaded when they change.
    std::vector<std::string> issuer;      ///< Accepted `iss` values. Empty accepts any issuer.
    std::vector<std::string> audience;    ///< Accepted `aud` values; one match suffices. Empty accepts any audience.
    std::vector<std::string> algorithms;  ///< Accepted `alg` values. Empty accepts all that the keys support.
    std::string header = "Authorization";

    friend bool operator==(const Jwt&, const Jwt&) = default;
};

/// Cross-origin resource sharing (CORS) settings, as defined by the Fetch standard.
struct Cors {
    std::vector<std::string> allow_origins;   ///< Origins such as "https://shop.example", or "*".
    std::vector<std::string> allow_headers;   ///< Allowed in addition to the idempotency key headers.
    std::vector<std::string> expose_headers;  ///< Exposed in addition to the headers that the proxy adds.
    bool allow_credentials = false;
    milliseconds max_age{600'000};

    friend bool operator==(const Cors&, const Cors&) = default;
};

struct Route {
    std::string name;
    http::RouteMatch match;
    std::size_t upstream = 0;  ///< Index into Config::upstreams.
    HostRule host;
    http::HeaderEdits request_headers;   ///< Applied after the fingerprint is computed.
    http::HeaderEdits response_headers;  ///< Applied to upstream responses, including replays.
    bool upgrade = false;                ///< Allows protocol upgrades. Cannot be combined with an active policy.
    unsigned retries = 0;                ///< Maximum retries of a safe, bodyless request that receives no response.
    std::optional<Authorize> authorize;
    std::optional<Jwt> jwt;  ///< Present if the scope uses JWT claims.
    std::optional<Cors> cors;
    std::optional<core::Policy> policy;  ///< Absent on a pass-through route.
    /// The methods that the policy applies to: the unsafe methods in `match`, or POST and PATCH if `match` lists no
    /// methods. Empty if there is no policy or its mode is `off`, in which case all requests are passed through.
    std::vector<std::string> enforced_methods;
    std::vector<PolicyValue> policy_values;
};

struct Log {
    enum class Level : std::uint8_t { debug, info, warning, error };
    enum class Format : std::uint8_t { json, text };
    enum class Keys : std::uint8_t { hash, plain };
    Level level = Level::info;
    Format format = Format::json;
    Keys keys = Keys::hash;
    bool access = true;  ///< Enables the access log.
    /// Contents of `hash_key_file`. Instances that share this secret log the same hash for an idempotency key. If
    /// empty, the secret saved in the store is used.
    std::string hash_key;
    std::string file;      ///< Path of the access log. Empty means standard output.
    milliseconds slow{0};  ///< Threshold for reporting a slow request in the error log. 0 disables the reports.

    friend bool operator==(const Log&, const Log&) = default;
};

/// Settings for exporting request spans to a collector over OTLP/HTTP.
struct Tracing {
    base::Endpoint server;
    std::string target;  ///< For example, "/v1/traces".
    double sample = 1;   ///< Sampling ratio, from 0 to 1, for requests that arrive without a sampling decision.

    friend bool operator==(const Tracing&, const Tracing&) = default;
};

struct Config {
    Server server;
    Admin admin;
    Store store;
    std::vector<Upstream> upstreams;
    std::vector<Route> routes;
    Log log;
    std::optional<Tracing> tracing;
};

}  // namespace oncegate::config
