#include "base/jwt/parser.hpp"

#include <openssl/bn.h>
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/param_build.h>
#include <openssl/pem.h>
#include <openssl/x509.h>

#include <algorithm>
#include <array>
#include <boost/json/array.hpp>
#include <boost/json/parse.hpp>
#include <boost/json/value.hpp>

#include "base/json/document.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::base {

namespace {

namespace json = boost::json;

/// An HMAC secret must be at least as long as the hash (RFC 7518, section 3.2). SHA-256 is the shortest supported hash.
constexpr std::size_t min_secret_bytes = 32;

struct Curve {
    std::string_view crv;
    const char* group;
    std::size_t coordinate_bytes;
};
constexpr std::array<Curve, 3> curves{Curve{"P-256", "prime256v1", 32}, Curve{"P-384", "secp384r1", 48},
                                      Curve{"P-521", "secp521r1", 66}};

/// Decodes the base64url string in member `name` of a JSON Web Key. Returns nullopt if it is missing or malformed.
std::optional<std::string> decode_member(const json::object& jwk, std::string_view name) {
    const auto text = string_member(jwk, name);
    if (!text) return std::nullopt;
    auto bytes = decode_base64(*text, Base64::url);
    return bytes ? std::optional(std::move(*bytes)) : std::nullopt;
}

const unsigned char* key_bytes(const std::string& bytes) {
    return reinterpret_cast<const unsigned char*>(bytes.data());
}

Openssl<BIGNUM> to_bignum(const std::string& bytes) {
    return Openssl<BIGNUM>(BN_bin2bn(key_bytes(bytes), static_cast<int>(bytes.size()), nullptr));
}

/// Builds a public key from the parameters in `builder`. Returns null if they are invalid.
PublicKey make_key(const char* kind, OSSL_PARAM_BLD* builder) {
    const Openssl<OSSL_PARAM> parameters(OSSL_PARAM_BLD_to_param(builder));
    const Openssl<EVP_PKEY_CTX> context(EVP_PKEY_CTX_new_from_name(nullptr, kind, nullptr));
    EVP_PKEY* key = nullptr;
    if (parameters && context && EVP_PKEY_fromdata_init(context.get()) == 1) {
        EVP_PKEY_fromdata(context.get(), &key, EVP_PKEY_PUBLIC_KEY, parameters.get());
    }
    return PublicKey(key);
}

PublicKey rsa_key(const json::object& jwk) {
    const auto modulus = decode_member(jwk, "n");
    const auto exponent = decode_member(jwk, "e");
    constexpr std::size_t max_bytes = 2048;  // OpenSSL limits the modulus to 16384 bits.
    if (!modulus || !exponent || modulus->size() > max_bytes || exponent->size() > max_bytes) return nullptr;
    const Openssl<BIGNUM> n = to_bignum(*modulus);
    const Openssl<BIGNUM> e = to_bignum(*exponent);
    const Openssl<OSSL_PARAM_BLD> builder(OSSL_PARAM_BLD_new());
    if (OSSL_PARAM_BLD_push_BN(builder.get(), OSSL_PKEY_PARAM_RSA_N, n.get()) != 1 ||
        OSSL_PARAM_BLD_push_BN(builder.get(), OSSL_PKEY_PARAM_RSA_E, e.get()) != 1)
        return nullptr;
    return make_key("RSA", builder.get());
}

PublicKey ec_key(const json::object& jwk, const Curve& curve) {
    const auto x = decode_member(jwk, "x");
    const auto y = decode_member(jwk, "y");
    if (!x || !y || x->size() != curve.coordinate_bytes || y->size() != curve.coordinate_bytes) return nullptr;
    const std::string point = std::string("\4").append(*x).append(*y);
    const Openssl<OSSL_PARAM_BLD> builder(OSSL_PARAM_BLD_new());
    if (OSSL_PARAM_BLD_push_utf8_string(builder.get(), OSSL_PKEY_PARAM_GROUP_NAME, curve.group, 0) != 1 ||
        OSSL_PARAM_BLD_push_octet_string(builder.get(), OSSL_PKEY_PARAM_PUB_KEY, point.data(), point.size()) != 1)
        return nullptr;
    return make_key("EC", builder.get());
}

PublicKey ed25519_key(const json::object& jwk) {
    const auto x = decode_member(jwk, "x");
    if (!x) return nullptr;
    return PublicKey(EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, nullptr, key_bytes(*x), x->size()));
}

/// Returns true for a signature verification key of a supported type. Other keys are skipped (RFC 7517, section 5).
bool is_supported(const json::object& jwk) {
    const auto kty = string_member(jwk, "kty");
    const auto crv = string_member(jwk, "crv");
    if (string_member(jwk, "use").value_or("sig") != "sig") return false;
    if (const auto* operations = jwk.if_contains("key_ops"); operations != nullptr && operations->is_array()) {
        if (!std::ranges::contains(operations->get_array(), json::value("verify"))) return false;
    }
    if (kty == "RSA" || kty == "oct") return true;
    if (kty == "OKP") return crv == "Ed25519";
    return kty == "EC" && std::ranges::any_of(curves, [&](const Curve& curve) { return crv == curve.crv; });
}

PublicKey public_key(const json::object& jwk) {
    const auto kty = string_member(jwk, "kty");
    if (kty == "RSA") return rsa_key(jwk);
    if (kty == "OKP") return ed25519_key(jwk);
    for (const auto& curve : curves) {
        if (string_member(jwk, "crv") == curve.crv) return ec_key(jwk, curve);
    }
    return nullptr;
}

Result<TokenKey, Error> make_token_key(const json::object& jwk) {
    TokenKey token_key;
    token_key.kid = string_member(jwk, "kid").value_or("");
    token_key.alg = string_member(jwk, "alg").value_or("");
    if (string_member(jwk, "kty") == "oct") {
        token_key.type = TokenKey::Type::secret;
        auto secret = decode_member(jwk, "k");
        if (!secret) return Error{"HMAC secret 'k' is missing or not valid base64url"};
        if (secret->size() < min_secret_bytes) return Error{"HMAC secret must be at least 32 bytes long"};
        token_key.secret = std::move(*secret);
        return token_key;
    }
    if (jwk.contains("d")) return Error{"file contains a private key; use the public key instead"};
    token_key.key = public_key(jwk);
    if (!token_key.key) return Error{"JWK has missing or invalid key parameters"};
    const auto type = token_key_type(token_key.key.get());
    if (type.has_error()) return type.error();
    token_key.type = *type;
    return token_key;
}

Result<std::vector<TokenKey>, Error> parse_jwks(std::string_view text) {
    const auto document = parse_jwt_object(text);
    if (!document) return Error{"file contains invalid JSON or a duplicate member name"};
    const auto* keys_member = document->members.if_contains("keys");
    json::array single_key;
    if (keys_member == nullptr && document->members.contains("kty")) single_key.emplace_back(document->members);
    if (keys_member != nullptr && !keys_member->is_array()) return Error{"'keys' must be an array"};
    const json::array& jwks = keys_member == nullptr ? single_key : keys_member->get_array();

    std::vector<TokenKey> keys;
    std::optional<Error> first_error;
    for (const auto& jwk : jwks) {
        if (!jwk.is_object()) return Error{"each element of 'keys' must be a JSON object"};
        if (!is_supported(jwk.get_object())) continue;
        auto token_key = make_token_key(jwk.get_object());
        if (token_key.has_value()) {
            keys.push_back(std::move(*token_key));
        } else if (jwk.get_object().contains("d")) {
            return token_key.error();
        } else if (!first_error) {
            // Skip the unusable key (RFC 7517, section 5). Its error is reported only if no key is usable.
            first_error = token_key.error();
        }
    }
    if (keys.empty() && first_error) return *first_error;
    if (keys.empty()) return Error{"file contains no supported signature verification key"};
    return keys;
}

/// Owns the three buffers that PEM_read_bio() allocates for one BEGIN/END block.
struct PemBlock {
    char* label = nullptr;
    char* header = nullptr;
    unsigned char* bytes = nullptr;
    long size = 0;

    PemBlock() = default;
    PemBlock(const PemBlock&) = delete;
    PemBlock& operator=(const PemBlock&) = delete;
    ~PemBlock() {
        OPENSSL_free(label);
        OPENSSL_free(header);
        OPENSSL_free(bytes);
    }
};

PublicKey parse_public_key(const PemBlock& block) {
    const std::string_view label(block.label);
    const unsigned char* cursor = block.bytes;
    if (label == PEM_STRING_PUBLIC) return PublicKey(d2i_PUBKEY(nullptr, &cursor, block.size));
    if (label == PEM_STRING_RSA_PUBLIC) return PublicKey(d2i_PublicKey(EVP_PKEY_RSA, nullptr, &cursor, block.size));
    const Openssl<X509> certificate(d2i_X509(nullptr, &cursor, block.size));
    return PublicKey(certificate ? X509_get_pubkey(certificate.get()) : nullptr);
}

bool is_public_key_label(std::string_view label) {
    return label == PEM_STRING_PUBLIC || label == PEM_STRING_RSA_PUBLIC || label == PEM_STRING_X509 ||
           label == PEM_STRING_X509_OLD;
}

/// Checks that the RSA exponent is odd and at least 3 (RFC 8017, section 3.1). Exponent 1 makes forgery trivial.
bool has_valid_exponent(const EVP_PKEY* key) {
    BIGNUM* raw = nullptr;
    if (EVP_PKEY_get_bn_param(key, OSSL_PKEY_PARAM_RSA_E, &raw) != 1) return false;
    const Openssl<BIGNUM> exponent(raw);
    return BN_is_odd(exponent.get()) == 1 && BN_num_bits(exponent.get()) > 1;
}

Result<std::vector<TokenKey>, Error> parse_pem_keys(std::string_view text) {
    ERR_clear_error();
    const Openssl<BIO> bio(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())));
    if (!bio) throw std::bad_alloc();
    std::vector<TokenKey> keys;
    for (;;) {
        PemBlock block;
        if (PEM_read_bio(bio.get(), &block.label, &block.header, &block.bytes, &block.size) != 1) break;
        const std::string_view label(block.label);
        if (label.ends_with("PRIVATE KEY")) return Error{"file contains a private key; use the public key instead"};
        if (!is_public_key_label(label)) continue;
        TokenKey token_key;
        token_key.key = parse_public_key(block);
        if (!token_key.key) return Error{"cannot parse public key or certificate"};
        const auto type = token_key_type(token_key.key.get());
        if (type.has_error()) return type.error();
        token_key.type = *type;
        keys.push_back(std::move(token_key));
    }
    const bool reached_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    if (!reached_end) return Error{"file contains malformed PEM data"};
    if (keys.empty()) return Error{"file contains no public key or certificate"};
    return keys;
}

}  // namespace

std::optional<JwtObject> parse_jwt_object(std::string_view text) {
    const auto document = JsonDocument::read(text);
    if (!document) return std::nullopt;
    boost::system::error_code error;
    auto value = boost::json::parse(text, error);
    if (error || !value.is_object()) return std::nullopt;
    JwtObject object{std::move(value.get_object()), {}};
    for (const auto node : document->names(JsonDocument::root)) {
        const auto name = document->text(node);
        if (object.members.at(name).is_double()) object.inexact.emplace_back(name, document->text(node + 1));
    }
    return object;
}

std::optional<std::string_view> string_member(const boost::json::object& object, std::string_view name) {
    const auto* value = object.if_contains(name);
    if (value == nullptr || !value->is_string()) return std::nullopt;
    const auto& text = value->get_string();
    return std::string_view(text.data(), text.size());
}

Result<TokenKey::Type, Error> token_key_type(const EVP_PKEY* key) {
    constexpr int min_rsa_bits = 2048;
    switch (EVP_PKEY_get_base_id(key)) {
        case EVP_PKEY_ED25519: return TokenKey::Type::ed25519;
        case EVP_PKEY_RSA:
            if (EVP_PKEY_get_bits(key) < min_rsa_bits) return Error{"RSA key must have at least 2048 bits"};
            if (!has_valid_exponent(key)) return Error{"RSA public exponent must be odd and at least 3"};
            return TokenKey::Type::rsa;
        case EVP_PKEY_EC: {
            std::array<char, 32> name{};
            std::size_t size = 0;
            EVP_PKEY_get_group_name(key, name.data(), name.size(), &size);
            const std::string_view curve(name.data(), size);
            if (curve == "prime256v1") return TokenKey::Type::p256;
            if (curve == "secp384r1") return TokenKey::Type::p384;
            if (curve == "secp521r1") return TokenKey::Type::p521;
            break;
        }
        default: break;
    }
    return Error{"unsupported key type; use RSA, P-256, P-384, P-521 or Ed25519"};
}

Result<std::vector<TokenKey>, Error> parse_token_keys(std::string_view text) {
    const auto first = text.find_first_not_of(" \t\r\n");
    const bool is_json = first != std::string_view::npos && text[first] == '{';
    if (!is_json && !text.contains("-----BEGIN ")) {
        return Error{
            "file is neither PEM nor JSON; to use an HMAC secret, put it in a JWK Set: "
            R"({"keys": [{"kty": "oct", "k": "BASE64URL"}]})"};
    }
    auto keys = is_json ? parse_jwks(text) : parse_pem_keys(text);
    ERR_clear_error();
    return keys;
}

}  // namespace oncegate::base
