#pragma once
// Fetches and caches the JWT verification keys of an identity provider, from a JWK Set URL (RFC 7517) or through OpenID
// Connect Discovery 1.0.

#include <chrono>
#include <memory>
#include <string>

#include "async/task.hpp"
#include "base/jwt/verifier.hpp"
#include "net/tls/client_context.hpp"
#include "telemetry/logger.hpp"
#include "telemetry/metrics.hpp"

namespace oncegate::proxy {

/// A handle to one provider's cached keys. Copies share the cache. Thread-safe: a fetch runs on the caller's event
/// loop, and at most one runs at a time. A failed fetch is logged and leaves the cached keys in place.
class RemoteKeys {
 public:
    struct Source {
        std::string url;
        bool is_issuer = false;  ///< `url` is an issuer, whose discovery document names the JWK Set.
        std::string ca;          ///< The path of the trusted CAs, or empty for the system trust store.

        friend bool operator==(const Source&, const Source&) = default;
    };

    /// Does not fetch. If `shared` is not null, it must have the same source, and this object uses its cache.
    RemoteKeys(Source source, std::shared_ptr<const net::TlsClient> tls, const RemoteKeys* shared);

    const Source& source() const { return source_; }
    /// Returns the cached keys. The list is empty until a fetch succeeds, but never null.
    base::SharedTokenKeys keys() const;
    /// Returns true if the most recent fetch succeeded.
    bool is_current() const;

    /// Fetches the keys if they are older than `max_age`, or if a failed fetch is due for a retry.
    Task<void> refresh_if_due(std::chrono::milliseconds max_age, telemetry::Metrics& metrics,
                              telemetry::Logger& log) const;
    /// Fetches the keys because a token names an unknown key, or waits for the fetch in progress. Any client can send
    /// such a token, so the call does nothing if it has recently caused a fetch.
    Task<void> refresh_on_demand(telemetry::Metrics& metrics, telemetry::Logger& log) const;

 private:
    struct Cache;
    /// Fetches the keys and updates the cache. The caller must hold the cache's reservation.
    Task<void> refresh(telemetry::Metrics& metrics, telemetry::Logger& log) const;

    Source source_;
    std::shared_ptr<const net::TlsClient> tls_;
    std::shared_ptr<Cache> cache_;
};

}  // namespace oncegate::proxy
