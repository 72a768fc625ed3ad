#pragma once
// The client-side cache for TLS session resumption. It stores a few sessions per server name.

#include <openssl/ssl.h>

#include <map>
#include <mutex>
#include <string>
#include <vector>

#include "net/tls/handles.hpp"

namespace oncegate::net {

/// Stores TLS sessions for resumption. Thread-safe. The cache must outlive every SSL object of its context.
class TlsSessionCache {
 public:
    /// Makes `context` store new sessions in this cache. Call it once per context.
    void install(SSL_CTX& context);

    /// Makes `ssl` resume a cached session for `server_name`, if there is one, and cache new sessions under that name.
    void attach(SSL& ssl, const std::string& server_name);

 private:
    struct Entry {
        explicit Entry(TlsSessionCache& cache) : owner(cache) {}
        TlsSessionCache& owner;
        std::vector<Openssl<SSL_SESSION>> sessions;  ///< Ordered from oldest to newest.
    };

    static int on_new_session(SSL* ssl, SSL_SESSION* session);

    std::mutex mutex_;
    std::map<std::string, Entry> servers_;  ///< SSL objects point to the entries, so entries are never removed.
};

}  // namespace oncegate::net
