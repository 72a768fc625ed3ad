#pragma once
// Parses the inputs of JWT verification: the JSON objects of a token, and the keys. Keys are PEM public keys and
// certificates, or a JWK Set (RFC 7517) of RSA, EC, OKP and oct keys. Private keys and duplicate member names (RFC
// 7515, section 5.2) are rejected.

#include <boost/json/object.hpp>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/crypto/openssl.hpp"
#include "base/result.hpp"

namespace oncegate::base {

struct JwtObject {
    boost::json::object members;
    /// The name and source text of each top-level number that is not a 64-bit integer. `members` stores these numbers
    /// as doubles, which may lose precision.
    std::vector<std::pair<std::string, std::string>> inexact;
};

/// Parses a JSON object. Returns nullopt for any other input, or if a member name is duplicated at any depth.
std::optional<JwtObject> parse_jwt_object(std::string_view text);

/// Returns the value of a string member, or nullopt if the member is missing or has another type.
std::optional<std::string_view> string_member(const boost::json::object& object, std::string_view name);

using PublicKey = Openssl<EVP_PKEY>;

/// A key that verifies JWT signatures. The key's type determines which algorithms it can be used with, so an attacker
/// cannot have a public key treated as an HMAC secret (RFC 8725, section 3.1).
struct TokenKey {
    enum class Type : std::uint8_t { rsa, p256, p384, p521, ed25519, secret };
    Type type = Type::rsa;
    std::string kid;     ///< The key ID. If it is empty, the key is tried regardless of the token's `kid`.
    std::string alg;     ///< The only algorithm that this key may be used with, or empty for no restriction.
    PublicKey key;       ///< The public key, or null if `type` is Type::secret.
    std::string secret;  ///< The HMAC secret. Set only if `type` is Type::secret.
};

/// Parses the contents of a key file and returns at least one key. Errors never contain key material. In a JWK Set,
/// keys that have an unsupported type or are not meant for verification are skipped (RFC 7517, section 5).
Result<std::vector<TokenKey>, Error> parse_token_keys(std::string_view text);

/// Returns the type of a public key. Fails for an unsupported type, and for an RSA key that has an invalid exponent or
/// fewer than 2048 bits (RFC 7518, section 3.3).
Result<TokenKey::Type, Error> token_key_type(const EVP_PKEY* key);

}  // namespace oncegate::base
