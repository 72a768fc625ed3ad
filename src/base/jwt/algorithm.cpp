#include "base/jwt/algorithm.hpp"

#include <openssl/crypto.h>
#include <openssl/ecdsa.h>
#include <openssl/err.h>
#include <openssl/rsa.h>

#include <array>

#include "base/crypto/hash.hpp"

namespace oncegate::base {

namespace {

using Type = TokenKey::Type;
using Padding = JwtAlgorithm::Padding;

constexpr std::array<JwtAlgorithm, 13> table{
    JwtAlgorithm{"HS256", Type::secret, "SHA256", 32},
    JwtAlgorithm{"HS384", Type::secret, "SHA384", 48},
    JwtAlgorithm{"HS512", Type::secret, "SHA512", 64},
    JwtAlgorithm{"RS256", Type::rsa, "SHA256", 32, 0, Padding::pkcs1},
    JwtAlgorithm{"RS384", Type::rsa, "SHA384", 48, 0, Padding::pkcs1},
    JwtAlgorithm{"RS512", Type::rsa, "SHA512", 64, 0, Padding::pkcs1},
    JwtAlgorithm{"PS256", Type::rsa, "SHA256", 32, 0, Padding::pss},
    JwtAlgorithm{"PS384", Type::rsa, "SHA384", 48, 0, Padding::pss},
    JwtAlgorithm{"PS512", Type::rsa, "SHA512", 64, 0, Padding::pss},
    JwtAlgorithm{"ES256", Type::p256, "SHA256", 32, 32},
    JwtAlgorithm{"ES384", Type::p384, "SHA384", 48, 48},
    JwtAlgorithm{"ES512", Type::p521, "SHA512", 64, 66},
    // RFC 9864 renames this algorithm. A provider can change the name in its tokens and its keys at different times.
    JwtAlgorithm{"EdDSA", Type::ed25519, nullptr, 0, 0, Padding::none, "Ed25519"},
};

const unsigned char* byte_data(std::string_view bytes) { return reinterpret_cast<const unsigned char*>(bytes.data()); }

/// Converts an ECDSA signature from the JWS format (R followed by S; RFC 7518, section 3.4) to DER, which OpenSSL
/// requires. Returns an empty string on failure.
std::string der_signature(const JwtAlgorithm& algorithm, std::string_view raw) {
    if (raw.size() != 2 * algorithm.scalar_bytes) return {};
    const auto read_scalar = [&](std::size_t offset) {
        return BN_bin2bn(byte_data(raw.substr(offset)), static_cast<int>(algorithm.scalar_bytes), nullptr);
    };
    const Openssl<ECDSA_SIG> signature(ECDSA_SIG_new());
    Openssl<BIGNUM> r(read_scalar(0));
    Openssl<BIGNUM> s(read_scalar(algorithm.scalar_bytes));
    if (!signature || !r || !s || ECDSA_SIG_set0(signature.get(), r.get(), s.get()) != 1) return {};
    static_cast<void>(r.release());  // ECDSA_SIG_set0() transferred ownership of `r` and `s` to `signature`.
    static_cast<void>(s.release());
    unsigned char* der = nullptr;
    const int size = i2d_ECDSA_SIG(signature.get(), &der);
    std::string out(size > 0 ? reinterpret_cast<const char*>(der) : "", size > 0 ? static_cast<std::size_t>(size) : 0);
    OPENSSL_free(der);
    return out;
}

bool use_pss(EVP_PKEY_CTX* context) {
    return EVP_PKEY_CTX_set_rsa_padding(context, RSA_PKCS1_PSS_PADDING) == 1 &&
           EVP_PKEY_CTX_set_rsa_pss_saltlen(context, RSA_PSS_SALTLEN_DIGEST) == 1;
}

bool verify_public(const JwtAlgorithm& algorithm, const TokenKey& key, std::string_view message,
                   std::string_view signature) {
    const Openssl<EVP_MD_CTX> context(EVP_MD_CTX_new());
    EVP_PKEY_CTX* parameters = nullptr;  // `context` owns this object and frees it.
    if (!context || EVP_DigestVerifyInit_ex(context.get(), &parameters, algorithm.digest, nullptr, nullptr,
                                            key.key.get(), nullptr) != 1)
        return false;
    if (algorithm.padding == Padding::pss && !use_pss(parameters)) return false;
    return EVP_DigestVerify(context.get(), byte_data(signature), signature.size(), byte_data(message),
                            message.size()) == 1;
}

}  // namespace

std::span<const JwtAlgorithm> jwt_algorithms() { return table; }

const JwtAlgorithm* find_jwt_algorithm(std::string_view name) {
    for (const auto& algorithm : table) {
        if (algorithm.has_name(name)) return &algorithm;
    }
    return nullptr;
}

bool is_compatible(const TokenKey& key, const JwtAlgorithm& algorithm) {
    if (key.type != algorithm.type || (!key.alg.empty() && !algorithm.has_name(key.alg))) return false;
    return key.type != Type::secret || key.secret.size() >= algorithm.digest_bytes;
}

bool verify_signature(const JwtAlgorithm& algorithm, const TokenKey& key, std::string_view message,
                      std::string_view signature) {
    if (key.type == Type::secret)
        return equal_in_constant_time(hmac(algorithm.digest, key.secret, {&message, 1}), signature);
    std::string der;
    if (algorithm.scalar_bytes > 0) {
        der = der_signature(algorithm, signature);
        if (der.empty()) return false;
        signature = der;
    }
    const bool valid = verify_public(algorithm, key, message, signature);
    ERR_clear_error();
    return valid;
}

}  // namespace oncegate::base
