#pragma once
// Generates temporary keys and signed JWTs for tests.

#include <initializer_list>
#include <string>
#include <string_view>

#include "base/crypto/openssl.hpp"

namespace token_test {

std::string base64url(std::string_view bytes);

/// Signs tokens with a newly generated key pair or secret for one algorithm.
class Signer {
 public:
    explicit Signer(std::string_view algorithm);

    /// Returns a compact JWS. `header` and `claims` are JSON.
    std::string sign(std::string_view header, std::string_view claims) const;
    /// Signs `claims` with a header that contains only `alg`.
    std::string sign(std::string_view claims) const;

    std::string public_pem() const;
    /// Returns a self-signed certificate for the public key.
    std::string certificate_pem() const;
    /// Returns the RSA public key in PKCS #1 format.
    std::string rsa_pem() const;
    std::string private_pem() const;
    /// Returns the verification key as a JWK. `extra_members` is appended verbatim, for example `,"kid":"one"`.
    std::string jwk(std::string_view extra_members = "") const;

    std::string raw_signature(std::string_view message) const;

 private:
    std::string algorithm_;
    std::string secret_;
    oncegate::base::Openssl<EVP_PKEY> key_;
};

/// Wraps `keys` in a JWK Set.
std::string jwks(std::initializer_list<std::string> keys);

}  // namespace token_test
