#pragma once
// The loaded configuration: plain values, every reference resolved, every default in place. Reference of the keys:
// config/README.md.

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

/// Paths of two PEM files that belong together. The certificate file may hold the chain, leaf first.
struct CertificateFiles {
    std::string certificate;
    std::string private_key;

    friend bool operator==(const CertificateFiles&, const CertificateFiles&) = default;
};

/// TLS of one listener. The client rules hold for the whole listener, whatever name the client asks for: a
/// certificate that is asked for under one name must not be skipped under another.
struct ListenerTls {
    std::vector<CertificateFiles>
        certificates;       ///< several: chosen by the name the client asks for; the first is default
    std::string client_ca;  ///< path of PEM; empty: none
    base::ClientAuth client_auth = base::ClientAuth::none;

    friend bool operator==(const ListenerTls&, const ListenerTls&) = default;
};

struct Listener {
    std::string bind;  ///< "0.0.0.0:8080"
    std::optional<ListenerTls> tls;
    bool proxy_protocol = false;  ///< each connection begins with a PROXY header, v1 or v2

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
    std::size_t threads = 0;                  ///< 0: one per core
    std::vector<base::Cidr> trusted_proxies;  ///< whose X-Forwarded-* and Forwarded is believed
    Limits limits;
    Timeouts timeouts;

    friend bool operator==(const Server&, const Server&) = default;
};

struct Admin {
    std::string bind = "127.0.0.1:9901";
    std::string token;  ///< content of token_file; empty: none

    friend bool operator==(const Admin&, const Admin&) = default;
};

struct Store {
    std::string url = "sqlite:oncegate.db";
    std::string schema = "oncegate";
    std::size_t connections = 0;  ///< per process; 0: chosen by the program
    milliseconds timeout{2'000};
    bool required = false;
    bool migrate = true;              ///< auto | never
    std::string encryption_key_file;  ///< empty: records are stored in the clear
    struct Cache {
        std::size_t bytes = 64U << 20;  ///< 0: nothing is remembered
        milliseconds max_age{2'000};
        friend bool operator==(const Cache&, const Cache&) = default;
    };
    Cache cache;

    friend bool operator==(const Store&, const Store&) = default;
};

/// Active checks: GET `path` on every server, every `interval`. 2xx and 3xx are well.
struct Health {
    std::string path;
    milliseconds interval{5'000};
    unsigned unhealthy_after = 3;  ///< failures in a row
    unsigned healthy_after = 2;    ///< successes in a row

    friend bool operator==(const Health&, const Health&) = default;
};

/// How https servers are verified and what they are shown.
struct UpstreamTls {
    std::string ca;           ///< path of PEM; empty: the system's
    std::string server_name;  ///< empty: the host of the server's URL
    std::string certificate;  ///< client certificate and key, both or neither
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
    bool implicit = false;  ///< not written as an upstream, but as the URL of an `authorize`

    bool has_https() const { return std::ranges::any_of(servers, &base::Endpoint::is_https); }
    friend bool operator==(const Upstream&, const Upstream&) = default;
};

/// Where a policy value came from, for `explain` and the policy page.
struct PolicyValue {
    std::string key;    ///< "in_flight.wait"
    std::string value;  ///< as YAML would write it
    std::string
        origin;  ///< "default", "preset ietf", "policy money", "route create-payment" (with ":LINE" for written ones)
};

/// What the upstream reads in Host.
struct HostRule {
    enum class Kind : std::uint8_t { preserve, upstream, name };
    Kind kind = Kind::preserve;
    std::string name;  ///< for Kind::name, "api.internal" or with a port

    friend bool operator==(const HostRule&, const HostRule&) = default;
};

/// Asks another service whether a request may pass, before anything else is done with it.
struct Authorize {
    std::size_t upstream = 0;          ///< index into Config::upstreams: the URL's server alone
    std::string target;                ///< path and query of the URL
    bool all_headers = true;           ///< the request's own end-to-end fields are all sent on
    std::vector<std::string> headers;  ///< else these alone
    std::vector<std::string> forward;  ///< fields of its answer that go to the upstream
    milliseconds timeout{5'000};

    friend bool operator==(const Authorize&, const Authorize&) = default;
};

/// Verifies the token that `scope: jwt:CLAIM` reads.
struct Jwt {
    std::vector<std::string> keys;        ///< paths of PEM or JWKS files, read anew when they change
    std::vector<std::string> issuer;      ///< accepted `iss`; empty: any
    std::vector<std::string> audience;    ///< one of `aud` must be among these; empty: any
    std::vector<std::string> algorithms;  ///< accepted `alg`; empty: those that the keys are for
    std::string header = "Authorization";

    friend bool operator==(const Jwt&, const Jwt&) = default;
};

/// Answers to scripts of other origins (Fetch standard).
struct Cors {
    std::vector<std::string> allow_origins;   ///< "https://shop.example", or "*"
    std::vector<std::string> allow_headers;   ///< beside the key's own
    std::vector<std::string> expose_headers;  ///< beside the proxy's own
    bool allow_credentials = false;
    milliseconds max_age{600'000};

    friend bool operator==(const Cors&, const Cors&) = default;
};

struct Route {
    std::string name;
    http::RouteMatch match;
    std::size_t upstream = 0;  ///< index into Config::upstreams
    HostRule host;
    http::HeaderEdits request_headers;   ///< after fingerprint, before forwarding
    http::HeaderEdits response_headers;  ///< on what the upstream answered, first delivery and replay alike
    bool upgrade = false;                ///< passes Upgrade on and tunnels after a 101; only without a policy in force
    unsigned retries = 0;                ///< further tries of a safe request without content that got no answer
    std::optional<Authorize> authorize;
    std::optional<Jwt> jwt;  ///< with a scope that reads claims
    std::optional<Cors> cors;
    std::optional<core::Policy> policy;  ///< none: a plain proxy route
    /// The methods that the policy holds for: those of the match without the safe ones, else POST and PATCH. Empty
    /// without a policy and with `mode: off`: everything is then plainly proxied.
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
    bool access = true;    ///< whether the access log is written
    std::string hash_key;  ///< content of hash_key_file: instances that share it give one key one name; empty: random
    std::string file;      ///< of the access log; empty: standard output
    milliseconds slow{0};  ///< a request that takes as long is named in the program's log; 0: none is

    friend bool operator==(const Log&, const Log&) = default;
};

/// Spans of requests for a collector (OTLP over HTTP).
struct Tracing {
    base::Endpoint server;
    std::string target;  ///< "/v1/traces"
    double sample = 1;   ///< share of the requests that bring no decision of their own, 0 to 1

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
