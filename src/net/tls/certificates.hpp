#pragma once
// Reads X.509 certificates and their keys from PEM files, and extracts their identity information. Error messages name
// the file but never quote its contents.

#include <string>
#include <vector>

#include "base/result.hpp"
#include "net/stream.hpp"
#include "net/tls/openssl.hpp"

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

/// Returns the subject, alternative names and fingerprint. Alternative names that are not visible ASCII are omitted.
PeerCertificate describe_certificate(X509* certificate);

/// Returns the certificate's DNS alternative names, or its common name if it has none (RFC 6125, section 6.4.4). The
/// names are lower-case and may contain wildcards.
std::vector<std::string> host_names(X509* certificate);

}  // namespace oncegate::net
