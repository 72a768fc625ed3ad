#include "net/tls/client_context.hpp"

#include <fmt/format.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <mutex>
#include <string_view>
#include <vector>

#include "base/text/ascii.hpp"
#include "net/resolver.hpp"
#include "net/tls/certificates.hpp"
#include "net/tls/openssl.hpp"
#include "net/tls/stream.hpp"

namespace oncegate::net {

/// Stores TLS sessions for resumption. Thread-safe. The cache must outlive every SSL object of its context.
class TlsSessionCache {
 public:
    /// Makes `context` store new sessions in this cache. Call it once per context.
    void install(SSL_CTX& context);

    /// Makes `ssl` resume a cached session for `server_name`, if there is one, and cache new sessions under that name.
    void attach(SSL& ssl, const std::string& server_name);

 private:
    static constexpr std::size_t max_servers = 256;
    static constexpr std::size_t max_sessions_per_server = 8;

    struct Entry {
        explicit Entry(TlsSessionCache& cache) : owner(cache) {}
        TlsSessionCache& owner;
        std::vector<Openssl<SSL_SESSION>> sessions;  ///< Ordered from oldest to newest.
    };

    static int on_new_session(SSL* ssl, SSL_SESSION* session);

    std::mutex mutex_;
    std::map<std::string, Entry> servers_;  ///< SSL objects point to the entries, so entries are never removed.
};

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

struct TlsClient::Context {
    TlsSessionCache sessions;  ///< Declared first because it must outlive `context`.
    Openssl<SSL_CTX> context;
    bool verify = true;
};

namespace {

/// Returns the protocols to offer in ALPN wire format, where each has a length prefix.
std::string_view alpn_offer(base::Protocol protocol) {
    if (protocol == base::Protocol::automatic) return "\x02h2\x08http/1.1";
    return protocol == base::Protocol::http2 ? "\x02h2" : "\x08http/1.1";
}

/// Sets the name that certificate verification checks. A host name is also sent in the SNI extension.
bool set_server_name(SSL* ssl, const std::string& name) {
    if (name.empty()) return false;  // OpenSSL would skip the name check.
    auto* expected = SSL_get0_param(ssl);
    const bool is_address = X509_VERIFY_PARAM_set1_ip_asc(expected, name.c_str()) == 1;
    if (is_ip_literal(name)) return is_address;
    X509_VERIFY_PARAM_set_hostflags(expected, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    // OpenSSL accepts more spellings of an address than is_ip_literal(), such as those with leading zeros.
    if (!is_address && X509_VERIFY_PARAM_set1_host(expected, name.c_str(), 0) != 1) return false;
    return SSL_set_tlsext_host_name(ssl, name.c_str()) == 1;
}

Result<void, Error> configure_verification(SSL_CTX* context, const TlsClientOptions& options) {
    if (!options.verify) return {};
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nullptr);
    if (!options.ca.empty()) return load_trusted_cas(context, options.ca);
    if (SSL_CTX_set_default_verify_paths(context) == 1) return {};
    return Error{fmt::format("cannot load the system CA certificates: {}", last_tls_reason())};
}

Result<void, Error> use_client_certificate(SSL_CTX* context, const TlsClientOptions& options) {
    if (options.certificate.empty()) return {};
    const auto credentials = read_credentials(options.certificate, options.private_key);
    if (!credentials) return credentials.error();
    return use_credentials(context, *credentials, options.certificate);
}

}  // namespace

std::vector<std::string> system_trust_files(const std::optional<std::string>& file,
                                            const std::optional<std::string>& directories) {
    std::vector<std::string> paths{file.value_or(X509_get_default_cert_file())};
    const auto list = directories.value_or(X509_get_default_cert_dir());
    for (std::string_view rest = list; !rest.empty();) {
        std::error_code error;
        std::filesystem::directory_iterator entry(base::take_until(rest, ':'), error);
        for (; !error && entry != std::filesystem::directory_iterator(); entry.increment(error)) {
            // OpenSSL reads only the files that are named after the hash of a subject, such as 5f15c80c.0.
            const auto name = entry->path().filename().string();
            if (name.find('.') == 8 && base::is_digit(name.back())) paths.push_back(entry->path());
        }
    }
    std::ranges::sort(paths);
    return paths;
}

TlsClient::TlsClient(std::shared_ptr<Context> context) : context_(std::move(context)) {}
TlsClient::~TlsClient() = default;

Result<std::shared_ptr<const TlsClient>, Error> TlsClient::load(const TlsClientOptions& options) {
    auto state = std::make_shared<Context>();
    state->context = make_tls_context(TLS_client_method());
    state->verify = options.verify;
    SSL_CTX* context = state->context.get();
    if (const auto result = configure_verification(context, options); !result) return result.error();
    if (const auto result = use_client_certificate(context, options); !result) return result.error();
    state->sessions.install(*context);
    return std::shared_ptr<const TlsClient>(new TlsClient(std::move(state)));
}

Task<Result<std::unique_ptr<Stream>, error_code>> TlsClient::connect(std::unique_ptr<Stream> transport,
                                                                     std::string server_name, milliseconds timeout,
                                                                     base::Protocol protocol) const {
    const auto shared = context_;  // A configuration reload can destroy this object during the handshake.
    // Names in certificates have no trailing dot.
    if (!server_name.empty() && server_name.back() == '.') server_name.pop_back();
    Openssl<SSL> ssl(SSL_new(shared->context.get()));
    if (!ssl) throw std::bad_alloc();
    if (!set_server_name(ssl.get(), server_name) && shared->verify) {
        ERR_clear_error();
        transport->close();
        co_return error_code(asio::error::invalid_argument);
    }
    const auto offer = alpn_offer(protocol);
    SSL_set_alpn_protos(ssl.get(), reinterpret_cast<const unsigned char*>(offer.data()),
                        static_cast<unsigned>(offer.size()));
    SSL_set_connect_state(ssl.get());
    shared->sessions.attach(*ssl, server_name);
    auto stream = std::make_unique<TlsStream>(std::move(ssl), std::move(transport), shared);
    const error_code error = co_await stream->handshake(timeout);
    if (error) co_return error;
    co_return std::unique_ptr<Stream>(std::move(stream));
}

}  // namespace oncegate::net
