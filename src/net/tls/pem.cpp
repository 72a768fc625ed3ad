#include "net/tls/pem.hpp"

#include <fmt/format.h>

#include <openssl/err.h>
#include <openssl/pem.h>

#include <cerrno>
#include <new>
#include <system_error>

#include "net/tls/error.hpp"

namespace oncegate::net {

namespace {

Result<Openssl<BIO>, Error> open_file(const std::string& path) {
    ERR_clear_error();
    errno = 0;
    Openssl<BIO> file(BIO_new_file(path.c_str(), "r"));
    if (file) return file;
    const std::error_code error(errno, std::generic_category());
    ERR_clear_error();
    return Error{fmt::format("{}: cannot open the file: {}", path, error.message())};
}

/// A password callback that always fails. Without it, OpenSSL would prompt on the terminal.
int reject_password_prompt(char*, int, int, void* needs_password) {
    *static_cast<bool*>(needs_password) = true;
    return -1;
}

bool end_of_pem() { return ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE; }

/// Returns true if the last error means that OpenSSL's decoder found no key in a supported format.
bool is_unsupported_key_error() {
    const auto error = ERR_peek_last_error();
    return ERR_GET_LIB(error) == ERR_LIB_OSSL_DECODER && ERR_GET_REASON(error) == ERR_R_UNSUPPORTED;
}

Result<Openssl<EVP_PKEY>, Error> read_key(const std::string& path) {
    const auto file = open_file(path);
    if (!file) return file.error();
    bool needs_password = false;
    Openssl<EVP_PKEY> key(PEM_read_bio_PrivateKey(file->get(), nullptr, reject_password_prompt, &needs_password));
    const bool not_found = end_of_pem() || is_unsupported_key_error();
    const std::string reason = last_tls_reason();
    if (key) return key;
    if (needs_password)
        return Error{fmt::format("{}: the private key is encrypted; provide a key without a password", path)};
    if (not_found) return Error{fmt::format("{}: no valid PEM private key found", path)};
    return Error{fmt::format("{}: cannot parse the private key: {}", path, reason)};
}

}  // namespace

Result<std::vector<Openssl<X509>>, Error> read_certificates(const std::string& path) {
    const auto file = open_file(path);
    if (!file) return file.error();
    std::vector<Openssl<X509>> certificates;
    bool needs_password = false;
    while (X509* certificate = PEM_read_bio_X509_AUX(file->get(), nullptr, reject_password_prompt, &needs_password))
        certificates.emplace_back(certificate);
    const bool reached_end = end_of_pem();
    const std::string reason = last_tls_reason();
    if (!reached_end) return Error{fmt::format("{}: cannot parse a certificate: {}", path, reason)};
    if (certificates.empty()) return Error{fmt::format("{}: no PEM certificate found", path)};
    return certificates;
}

Result<TlsCredentials, Error> read_credentials(const std::string& certificate, const std::string& private_key) {
    auto certificates = read_certificates(certificate);
    if (!certificates) return certificates.error();
    auto key = read_key(private_key);
    if (!key) return key.error();

    TlsCredentials credentials;
    credentials.key = std::move(*key);
    credentials.chain.reset(sk_X509_new_null());
    if (!credentials.chain) throw std::bad_alloc();
    for (auto& entry : *certificates) {
        if (!credentials.leaf) {
            credentials.leaf = std::move(entry);
        } else if (sk_X509_push(credentials.chain.get(), entry.get()) > 0) {
            static_cast<void>(entry.release());  // The chain now owns the certificate.
        }
    }
    const bool matches = X509_check_private_key(credentials.leaf.get(), credentials.key.get()) == 1;
    ERR_clear_error();
    if (!matches)
        return Error{fmt::format("{}: the private key does not match the certificate in {}", private_key, certificate)};
    return credentials;
}

Result<void, Error> use_credentials(SSL_CTX* context, const TlsCredentials& credentials,
                                    const std::string& certificate) {
    constexpr int replace = 1;
    if (SSL_CTX_use_cert_and_key(context, credentials.leaf.get(), credentials.key.get(), credentials.chain.get(),
                                 replace) == 1)
        return {};
    return Error{fmt::format("{}: cannot use the certificate: {}", certificate, last_tls_reason())};
}

Result<void, Error> load_trusted_cas(SSL_CTX* context, const std::string& path) {
    const auto certificates = read_certificates(path);
    if (!certificates) return certificates.error();
    for (const auto& certificate : *certificates) {
        if (X509_STORE_add_cert(SSL_CTX_get_cert_store(context), certificate.get()) != 1)
            return Error{fmt::format("{}: cannot add a certificate to the trust store: {}", path, last_tls_reason())};
    }
    return {};
}

}  // namespace oncegate::net
