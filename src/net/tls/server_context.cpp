#include "net/tls/server_context.hpp"

#include <openssl/err.h>

#include <algorithm>
#include <map>
#include <string_view>

#include "base/text/ascii.hpp"
#include "net/tls/certificates.hpp"
#include "net/tls/client_chain.hpp"
#include "net/tls/stream.hpp"

namespace oncegate::net {

/// One SSL_CTX per certificate. Certificates that have the same names but different key types share a context.
struct TlsServer::Contexts {
    struct Entry {
        Openssl<SSL_CTX> context;
        std::vector<std::string> names;
        std::vector<int> key_types;
    };
    std::vector<Entry> entries;
    std::map<std::string, SSL_CTX*, std::less<>> exact;
    std::map<std::string, SSL_CTX*, std::less<>> wildcards;  ///< "*.example.com" is stored as ".example.com".

    Result<void, Error> add(const TlsServerOptions& options, const TlsServerOptions::Certificate& files);
    SSL_CTX* find_context(const std::string& name) const;
    static int on_server_name(SSL* ssl, int* alert, void* self);

 private:
    Entry& entry_for(std::vector<std::string> names, int key_type);
};

namespace {

/// The protocols in order of preference, each with a length prefix. curl --http1.0 offers the last one.
constexpr std::string_view alpn_protocols = "\x02h2\x08http/1.1\x08http/1.0";
constexpr std::size_t alpn_http2_bytes = 3;
constexpr std::string_view session_context = "oncegate";

// ECDHE with an AEAD cipher, as in Mozilla's intermediate profile. The client's preference decides, because the fastest
// cipher depends on its hardware.
constexpr const char* tls12_ciphers = "ECDHE+AESGCM:ECDHE+CHACHA20";

/// Selects the ALPN protocol. The handshake fails if no offered protocol is supported (RFC 7301, section 3.2).
int select_protocol(SSL* ssl, const unsigned char** selected, unsigned char* size, const unsigned char* offered,
                    unsigned offered_size, void*) {
    const auto& protocols = *static_cast<const base::Protocols*>(SSL_get_app_data(ssl));
    auto supported = alpn_protocols;
    if (!protocols.http1) supported = supported.substr(0, alpn_http2_bytes);
    if (!protocols.http2) supported.remove_prefix(alpn_http2_bytes);
    const int result = SSL_select_next_proto(const_cast<unsigned char**>(selected), size,
                                             reinterpret_cast<const unsigned char*>(supported.data()),
                                             static_cast<unsigned>(supported.size()), offered, offered_size);
    return result == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_ALERT_FATAL;
}

Result<void, Error> configure_client_auth(SSL_CTX* context, const TlsServerOptions& options) {
    using Auth = base::ClientAuth;
    if (options.client_auth == Auth::none) return {};
    if (options.client_ca.empty()) return Error{"client_ca is required when client_auth is enabled"};
    if (const auto result = load_trusted_cas(context, options.client_ca); !result) return result.error();
    // The server sends the CA names so that a client with several certificates can select one.
    const auto authorities = read_certificates(options.client_ca);
    if (!authorities) return authorities.error();
    for (const auto& authority : *authorities) SSL_CTX_add_client_CA(context, authority.get());
    const int required_flag = options.client_auth == Auth::required ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0;
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER | required_flag, nullptr);
    keep_chains_in_tickets(context);
    return {};
}

/// Removes the finite-field groups above 3072 bits, with which a ClientHello costs up to 100 times as much as with
/// X25519 (CVE-2024-41996). A list of groups would instead override the system's policy, and would omit the groups of
/// later OpenSSL versions.
void refuse_large_groups(SSL_CTX* context) {
    static const auto default_check = SSL_CTX_get_security_callback(context);
    const auto check = [](const SSL* ssl, const SSL_CTX* owner, int operation, int bits, int nid, void* item,
                          void* data) {
        const bool is_group = (operation & SSL_SECOP_OTHER_TYPE) == SSL_SECOP_OTHER_CURVE;
        if (is_group && (nid == NID_ffdhe4096 || nid == NID_ffdhe6144 || nid == NID_ffdhe8192)) return 0;
        return default_check(ssl, owner, operation, bits, nid, item, data);
    };
    SSL_CTX_set_security_callback(context, check);
}

/// Applies the listener's settings. They must be identical in all contexts, because OpenSSL reads some from the default
/// context and others from the one that SNI selects.
Result<void, Error> configure(SSL_CTX* context, const TlsServerOptions& options) {
    SSL_CTX_set_cipher_list(context, tls12_ciphers);
    refuse_large_groups(context);
    // Resumption uses only session tickets. A ticket contains the client certificate, so OpenSSL requires a session ID
    // context that restricts where the ticket is valid.
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_session_id_context(context, reinterpret_cast<const unsigned char*>(session_context.data()),
                                   static_cast<unsigned>(session_context.size()));
    SSL_CTX_set_max_early_data(context, 0);
    SSL_CTX_set_alpn_select_cb(context, select_protocol, nullptr);
    return configure_client_auth(context, options);
}

}  // namespace

TlsServer::Contexts::Entry& TlsServer::Contexts::entry_for(std::vector<std::string> names, int key_type) {
    for (auto& entry : entries) {
        const bool is_new_type = !std::ranges::contains(entry.key_types, key_type);
        if (is_new_type && !names.empty() && entry.names == names) return entry;
    }
    auto& entry = entries.emplace_back();
    entry.names = std::move(names);
    return entry;
}

Result<void, Error> TlsServer::Contexts::add(const TlsServerOptions& options,
                                             const TlsServerOptions::Certificate& files) {
    const auto credentials = read_credentials(files.certificate, files.private_key);
    if (!credentials) return credentials.error();
    auto names = host_names(credentials->leaf.get());
    std::sort(names.begin(), names.end());
    const int key_type = EVP_PKEY_get_base_id(credentials->key.get());
    auto& entry = entry_for(std::move(names), key_type);
    if (!entry.context) {
        entry.context = make_tls_context(TLS_server_method());
        if (const auto result = configure(entry.context.get(), options); !result) return result.error();
    }
    entry.key_types.push_back(key_type);
    for (const auto& name : entry.names) {
        if (name.compare(0, 2, "*.") == 0) {
            wildcards.emplace(name.substr(1), entry.context.get());
        } else {
            exact.emplace(name, entry.context.get());
        }
    }
    return use_credentials(entry.context.get(), *credentials, files.certificate);
}

SSL_CTX* TlsServer::Contexts::find_context(const std::string& name) const {
    const auto match = exact.find(name);
    if (match != exact.end()) return match->second;
    const auto dot = name.find('.');
    if (dot == 0 || dot == std::string::npos) return nullptr;
    const auto parent = wildcards.find(std::string_view(name).substr(dot));  // A wildcard matches exactly one label.
    return parent == wildcards.end() ? nullptr : parent->second;
}

int TlsServer::Contexts::on_server_name(SSL* ssl, int*, void* self) {
    const char* name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
    if (name == nullptr) return SSL_TLSEXT_ERR_NOACK;
    SSL_CTX* context = static_cast<const Contexts*>(self)->find_context(base::to_lower(name));
    if (context == nullptr) return SSL_TLSEXT_ERR_NOACK;
    SSL_set_SSL_CTX(ssl, context);
    return SSL_TLSEXT_ERR_OK;
}

TlsServer::TlsServer(std::shared_ptr<const Contexts> contexts) : contexts_(std::move(contexts)) {}
TlsServer::~TlsServer() = default;

Result<std::shared_ptr<const TlsServer>, Error> TlsServer::load(const TlsServerOptions& options) {
    auto contexts = std::make_shared<Contexts>();
    for (const auto& files : options.certificates) {
        if (const auto result = contexts->add(options, files); !result) return result.error();
    }
    if (contexts->entries.empty()) return Error{"a TLS listener requires at least one certificate"};
    SSL_CTX* first = contexts->entries.front().context.get();
    SSL_CTX_set_tlsext_servername_callback(first, Contexts::on_server_name);
    SSL_CTX_set_tlsext_servername_arg(first, contexts.get());
    return std::shared_ptr<const TlsServer>(new TlsServer(std::move(contexts)));
}

std::optional<std::chrono::sys_seconds> TlsServer::accepts_until(const Stream& stream,
                                                                 std::chrono::sys_seconds now) const {
    const SSL_CTX* context = contexts_->entries.front().context.get();
    const auto* tls = dynamic_cast<const TlsStream*>(&stream);
    if (tls == nullptr || tls->verified_certificate() == nullptr) {
        if ((SSL_CTX_get_verify_mode(context) & SSL_VERIFY_FAIL_IF_NO_PEER_CERT) != 0) return std::nullopt;
        return std::chrono::sys_seconds::max();
    }
    if (SSL_CTX_get_verify_mode(context) == SSL_VERIFY_NONE) return std::nullopt;
    // A full handshake with this object has already verified the chain.
    const auto is_used = [&](const Contexts::Entry& entry) {
        return entry.context.get() == SSL_get_SSL_CTX(tls->native());
    };
    const auto* chain = SSL_get0_verified_chain(tls->native());
    if (chain != nullptr && std::ranges::any_of(contexts_->entries, is_used)) {
        if (const auto expiry = earliest_expiry(chain); now < expiry) return expiry;
    }
    return verify_client_chain(tls->native(), context);
}

Task<Result<std::unique_ptr<Stream>, error_code>> TlsServer::accept(std::unique_ptr<Stream> transport,
                                                                    milliseconds timeout,
                                                                    base::Protocols protocols) const {
    const auto contexts = contexts_;  // A certificate reload can destroy this object during the handshake.
    Openssl<SSL> ssl(SSL_new(contexts->entries.front().context.get()));
    if (!ssl) throw std::bad_alloc();
    SSL_set_accept_state(ssl.get());
    SSL_set_app_data(ssl.get(), &protocols);  // Only the handshake reads it, because renegotiation is disabled.
    auto stream = std::make_unique<TlsStream>(std::move(ssl), std::move(transport), contexts);
    const error_code error = co_await stream->handshake(timeout);
    if (error) co_return error;
    co_return std::unique_ptr<Stream>(std::move(stream));
}

}  // namespace oncegate::net
