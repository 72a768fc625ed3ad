#pragma once
// Reads certificates and keys from PEM files. Error messages name the file but never quote its contents.

#include <string>
#include <vector>

#include "base/result.hpp"
#include "net/tls/handles.hpp"

namespace oncegate::net {

struct TlsCredentials {
    Openssl<X509> leaf;
    Openssl<STACK_OF(X509)> chain;  ///< The intermediate certificates. Never null.
    Openssl<EVP_PKEY> key;          ///< The private key of `leaf`.
};

/// Reads a certificate chain, leaf first, and its private key. Fails if the key is encrypted or does not match.
Result<TlsCredentials, Error> read_credentials(const std::string& certificate, const std::string& private_key);

/// Reads all certificates in a file. Fails if the file contains none.
Result<std::vector<Openssl<X509>>, Error> read_certificates(const std::string& path);

/// Installs `credentials` in `context`. `certificate` is the file name to use in error messages.
Result<void, Error> use_credentials(SSL_CTX* context, const TlsCredentials& credentials,
                                    const std::string& certificate);

/// Adds the certificates in a file to the trusted CAs of `context`.
Result<void, Error> load_trusted_cas(SSL_CTX* context, const std::string& path);

}  // namespace oncegate::net
