#include "base/crypto/hmac.hpp"

#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>

#include <array>
#include <memory>
#include <stdexcept>

namespace oncegate::base {

std::string hmac(std::string digest, std::string_view key, std::span<const std::string_view> parts) {
    const auto check = [](bool succeeded) {
        if (!succeeded) throw std::runtime_error("OpenSSL could not compute an HMAC");
    };
    const auto octets = [](std::string_view text) { return reinterpret_cast<const unsigned char*>(text.data()); };
    static EVP_MAC* const algorithm = EVP_MAC_fetch(nullptr, "HMAC", nullptr);
    check(algorithm != nullptr);
    const std::unique_ptr<EVP_MAC_CTX, decltype(&EVP_MAC_CTX_free)> context(EVP_MAC_CTX_new(algorithm),
                                                                            &EVP_MAC_CTX_free);
    const std::array parameters{OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_DIGEST, digest.data(), 0),
                                OSSL_PARAM_construct_end()};
    check(context && EVP_MAC_init(context.get(), octets(key), key.size(), parameters.data()) == 1);
    for (const auto part : parts) check(EVP_MAC_update(context.get(), octets(part), part.size()) == 1);
    std::array<unsigned char, EVP_MAX_MD_SIZE> mac{};
    std::size_t size = 0;
    check(EVP_MAC_final(context.get(), mac.data(), &size, mac.size()) == 1);
    return {reinterpret_cast<const char*>(mac.data()), size};
}

bool equal_in_constant_time(std::string_view a, std::string_view b) {
    return a.size() == b.size() && CRYPTO_memcmp(a.data(), b.data(), a.size()) == 0;
}

}  // namespace oncegate::base
