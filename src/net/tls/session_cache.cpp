#include "net/tls/session_cache.hpp"

namespace oncegate::net {

namespace {
constexpr std::size_t max_servers = 256;
constexpr std::size_t max_sessions_per_server = 8;
}  // namespace

void TlsSessionCache::install(SSL_CTX& context) {
    SSL_CTX_set_session_cache_mode(&context, SSL_SESS_CACHE_CLIENT | SSL_SESS_CACHE_NO_INTERNAL);
    SSL_CTX_sess_set_new_cb(&context, on_new_session);
}

void TlsSessionCache::attach(SSL& ssl, const std::string& server_name) {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (servers_.size() >= max_servers && servers_.count(server_name) == 0) return;
    Entry& entry = servers_.try_emplace(server_name, *this).first->second;
    SSL_set_app_data(&ssl, &entry);
    if (entry.sessions.empty()) return;
    SSL_set_session(&ssl, entry.sessions.back().get());
    // Reusing a TLS 1.3 ticket would let observers correlate connections (RFC 8446, appendix C.4). The server issues
    // new tickets on each connection.
    if (SSL_SESSION_get_protocol_version(entry.sessions.back().get()) == TLS1_3_VERSION) entry.sessions.pop_back();
}

int TlsSessionCache::on_new_session(SSL* ssl, SSL_SESSION* session) {
    auto* entry = static_cast<Entry*>(SSL_get_app_data(ssl));
    if (entry == nullptr) return 0;
    const std::lock_guard<std::mutex> lock(entry->owner.mutex_);
    if (entry->sessions.size() == max_sessions_per_server) entry->sessions.erase(entry->sessions.begin());
    entry->sessions.emplace_back(session);
    return 1;  // The cache takes ownership of the reference.
}

}  // namespace oncegate::net
