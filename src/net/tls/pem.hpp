#pragma once
// Reads certificates and keys from PEM files. Errors are words that name the file and never its content.

#include <string>
#include <vector>

#include "base/result.hpp"
#include "net/tls/handles.hpp"

namespace oncegate::net {

struct TlsCredentials {
    Openssl<X509> leaf;
    Openssl<STACK_OF(X509)> chain;  ///< what follows the leaf in its file; never null
    Openssl<EVP_PKEY> key;          ///< belongs to the leaf
};

/// A certificate with what vouches for it, leaf first, and its private key, which has no password.
Result<TlsCredentials, Error> read_credentials(const std::string& certificate, const std::string& private_key);

/// Everything in the file; at least one.
Result<std::vector<Openssl<X509>>, Error> read_certificates(const std::string& path);

/// Installs `credentials` in `context`. An error names the file `certificate`.
Result<void, Error> use_credentials(SSL_CTX* context, const TlsCredentials& credentials,
                                    const std::string& certificate);

/// Makes the certificates of the file the authorities of `context`.
Result<void, Error> trust_authorities(SSL_CTX* context, const std::string& path);

}  // namespace oncegate::net
