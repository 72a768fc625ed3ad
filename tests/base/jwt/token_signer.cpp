#include "base/jwt/token_signer.hpp"

#include <openssl/core_names.h>
#include <openssl/ecdsa.h>
#include <openssl/hmac.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/rsa.h>

#include <array>
#include <stdexcept>
#include <vector>

namespace token_test {

namespace {

const unsigned char* byte_data(std::string_view bytes) { return reinterpret_cast<const unsigned char*>(bytes.data()); }

std::string digest_name(std::string_view algorithm) { return std::string("SHA").append(algorithm.substr(2)); }

std::string curve_name(std::string_view algorithm) {
    if (algorithm == "ES256") return "P-256";
    return algorithm == "ES384" ? "P-384" : "P-521";
}

void check_openssl(bool ok) {
    if (!ok) throw std::runtime_error("OpenSSL call failed in the test token signer");
}

std::string key_parameter(const EVP_PKEY* key, const char* name, int bytes) {
    BIGNUM* value = nullptr;
    check_openssl(EVP_PKEY_get_bn_param(key, name, &value) == 1);
    std::string out(static_cast<std::size_t>(bytes == 0 ? BN_num_bytes(value) : bytes), '\0');
    check_openssl(BN_bn2binpad(value, reinterpret_cast<unsigned char*>(out.data()), static_cast<int>(out.size())) > 0);
    BN_free(value);
    return out;
}

int coordinate_bytes(std::string_view algorithm) {
    if (algorithm == "ES256") return 32;
    return algorithm == "ES384" ? 48 : 66;
}

std::string der_to_raw(std::string_view der, int bytes) {
    const unsigned char* cursor = byte_data(der);
    ECDSA_SIG* signature = d2i_ECDSA_SIG(nullptr, &cursor, static_cast<long>(der.size()));
    check_openssl(signature != nullptr);
    std::string out(static_cast<std::size_t>(2 * bytes), '\0');
    auto* output = reinterpret_cast<unsigned char*>(out.data());
    check_openssl(BN_bn2binpad(ECDSA_SIG_get0_r(signature), output, bytes) == bytes);
    check_openssl(BN_bn2binpad(ECDSA_SIG_get0_s(signature), output + bytes, bytes) == bytes);
    ECDSA_SIG_free(signature);
    return out;
}

std::string read_and_free(BIO* bio) {
    char* text = nullptr;
    const long size = BIO_get_mem_data(bio, &text);
    std::string out(text, static_cast<std::size_t>(size));
    BIO_free(bio);
    return out;
}

}  // namespace

std::string base64url(std::string_view bytes) {
    constexpr std::string_view alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    std::string out;
    unsigned bits = 0;
    unsigned bit_count = 0;
    for (const char c : bytes) {
        bits = (bits << 8U | static_cast<unsigned char>(c)) & 0xFFFFU;
        for (bit_count += 8; bit_count >= 6; bit_count -= 6) out += alphabet[bits >> (bit_count - 6) & 63U];
    }
    if (bit_count > 0) out += alphabet[bits << (6 - bit_count) & 63U];
    return out;
}

Signer::Signer(std::string_view algorithm) : algorithm_(algorithm) {
    const auto kind = algorithm.substr(0, 2);
    if (kind == "HS") {
        secret_.resize(64);
        check_openssl(RAND_bytes(reinterpret_cast<unsigned char*>(secret_.data()), 64) == 1);
    } else if (kind == "ES") {
        key_.reset(EVP_EC_gen(curve_name(algorithm).c_str()));
    } else if (kind == "Ed") {
        key_.reset(EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"));
    } else {
        key_.reset(EVP_RSA_gen(2048));
    }
}

std::string Signer::raw_signature(std::string_view message) const {
    if (!key_) {
        std::array<unsigned char, EVP_MAX_MD_SIZE> mac{};
        unsigned size = 0;
        HMAC(EVP_get_digestbyname(digest_name(algorithm_).c_str()), secret_.data(), static_cast<int>(secret_.size()),
             byte_data(message), message.size(), mac.data(), &size);
        return {reinterpret_cast<const char*>(mac.data()), size};
    }
    EVP_MD_CTX* context = EVP_MD_CTX_new();
    EVP_PKEY_CTX* parameters = nullptr;
    const bool is_eddsa = algorithm_ == "EdDSA";
    const auto digest = is_eddsa ? std::string() : digest_name(algorithm_);
    check_openssl(EVP_DigestSignInit_ex(context, &parameters, is_eddsa ? nullptr : digest.c_str(), nullptr, nullptr,
                                        key_.get(), nullptr) == 1);
    if (algorithm_.starts_with("PS")) {
        check_openssl(EVP_PKEY_CTX_set_rsa_padding(parameters, RSA_PKCS1_PSS_PADDING) == 1);
        check_openssl(EVP_PKEY_CTX_set_rsa_pss_saltlen(parameters, RSA_PSS_SALTLEN_DIGEST) == 1);
    }
    std::vector<unsigned char> bytes(1024);
    std::size_t size = bytes.size();
    check_openssl(EVP_DigestSign(context, bytes.data(), &size, byte_data(message), message.size()) == 1);
    EVP_MD_CTX_free(context);
    std::string signature(reinterpret_cast<const char*>(bytes.data()), size);
    return algorithm_.starts_with("ES") ? der_to_raw(signature, coordinate_bytes(algorithm_)) : signature;
}

std::string Signer::sign(std::string_view header, std::string_view claims) const {
    const std::string message = base64url(header).append(".").append(base64url(claims));
    return std::string(message).append(".").append(base64url(raw_signature(message)));
}

std::string Signer::sign(std::string_view claims) const {
    return sign(std::string("{\"alg\":\"").append(algorithm_).append("\"}"), claims);
}

std::string Signer::public_pem() const {
    BIO* bio = BIO_new(BIO_s_mem());
    check_openssl(PEM_write_bio_PUBKEY(bio, key_.get()) == 1);
    return read_and_free(bio);
}

std::string Signer::certificate_pem() const {
    const oncegate::base::Openssl<X509> certificate(X509_new());
    check_openssl(X509_gmtime_adj(X509_getm_notBefore(certificate.get()), 0) != nullptr);
    check_openssl(X509_gmtime_adj(X509_getm_notAfter(certificate.get()), 3600) != nullptr);
    check_openssl(X509_set_pubkey(certificate.get(), key_.get()) == 1);
    check_openssl(X509_sign(certificate.get(), key_.get(), EVP_sha256()) > 0);
    BIO* bio = BIO_new(BIO_s_mem());
    check_openssl(PEM_write_bio_X509(bio, certificate.get()) == 1);
    return read_and_free(bio);
}

std::string Signer::rsa_pem() const {
    unsigned char* der = nullptr;
    const int size = i2d_PublicKey(key_.get(), &der);
    check_openssl(size > 0);
    BIO* bio = BIO_new(BIO_s_mem());
    check_openssl(PEM_write_bio(bio, PEM_STRING_RSA_PUBLIC, "", der, size) > 0);
    OPENSSL_free(der);
    return read_and_free(bio);
}

std::string Signer::private_pem() const {
    BIO* bio = BIO_new(BIO_s_mem());
    check_openssl(PEM_write_bio_PrivateKey(bio, key_.get(), nullptr, nullptr, 0, nullptr, nullptr) == 1);
    return read_and_free(bio);
}

std::string Signer::jwk(std::string_view extra_members) const {
    const auto member = [](const char* name, const std::string& bytes) {
        return std::string(",\"").append(name).append("\":\"").append(base64url(bytes)).append("\"");
    };
    std::string out;
    if (!key_) {
        out.append("{\"kty\":\"oct\"").append(member("k", secret_));
    } else if (algorithm_.starts_with("ES")) {
        const int bytes = coordinate_bytes(algorithm_);
        out.append("{\"kty\":\"EC\",\"crv\":\"").append(curve_name(algorithm_)).append("\"");
        out.append(member("x", key_parameter(key_.get(), OSSL_PKEY_PARAM_EC_PUB_X, bytes)));
        out.append(member("y", key_parameter(key_.get(), OSSL_PKEY_PARAM_EC_PUB_Y, bytes)));
    } else if (algorithm_ == "EdDSA") {
        std::string raw(32, '\0');
        std::size_t size = raw.size();
        check_openssl(EVP_PKEY_get_raw_public_key(key_.get(), reinterpret_cast<unsigned char*>(raw.data()), &size) ==
                      1);
        out.append("{\"kty\":\"OKP\",\"crv\":\"Ed25519\"").append(member("x", raw));
    } else {
        out.append("{\"kty\":\"RSA\"").append(member("n", key_parameter(key_.get(), OSSL_PKEY_PARAM_RSA_N, 0)));
        out.append(member("e", key_parameter(key_.get(), OSSL_PKEY_PARAM_RSA_E, 0)));
    }
    return out.append(extra_members).append("}");
}

std::string jwks(std::initializer_list<std::string> keys) {
    std::string out = "{\"keys\":[";
    for (const auto& key : keys) out.append(out.back() == '[' ? "" : ",").append(key);
    return out.append("]}");
}

}  // namespace token_test
