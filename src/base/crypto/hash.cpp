#include "base/crypto/hash.hpp"

#include <openssl/core_names.h>
#include <openssl/crypto.h>

#include <boost/endian/conversion.hpp>
#include <stdexcept>

namespace oncegate::base {

namespace {

void check_sha256(int status) {
    if (status != 1) throw std::runtime_error("OpenSSL could not compute a SHA-256 hash");
}

int init_sha256(EVP_MD_CTX* context) {
    // Look up the OpenSSL algorithm only once, because the lookup takes longer than hashing a short input.
    static const EVP_MD* const algorithm = EVP_MD_fetch(nullptr, "SHA256", nullptr);
    return context == nullptr ? 0 : EVP_DigestInit_ex2(context, algorithm, nullptr);
}

}  // namespace

void Sha256::flush() {
    if (!context_) {
        context_.reset(EVP_MD_CTX_new());
        check_sha256(init_sha256(context_.get()));
    }
    check_sha256(EVP_DigestUpdate(context_.get(), buffer_.data(), size_));
    size_ = 0;
}

void Sha256::flush_and_update(std::string_view bytes) {
    flush();
    if (bytes.size() > buffer_.size())
        return check_sha256(EVP_DigestUpdate(context_.get(), bytes.data(), bytes.size()));
    size_ += bytes.copy(buffer_.data() + size_, bytes.size());
}

void Sha256::update_uint64(std::uint64_t value) {
    const auto big_endian = boost::endian::native_to_big(value);
    update(std::string_view(reinterpret_cast<const char*>(&big_endian), sizeof big_endian));
}

void Sha256::update_prefixed(std::string_view bytes) {
    update_uint64(bytes.size());
    update(bytes);
}

Digest Sha256::finish() const {
    thread_local const Openssl<EVP_MD_CTX> shared(EVP_MD_CTX_new());
    Digest digest{};
    check_sha256(shared && context_ ? EVP_MD_CTX_copy_ex(shared.get(), context_.get()) : init_sha256(shared.get()));
    check_sha256(EVP_DigestUpdate(shared.get(), buffer_.data(), size_));
    check_sha256(EVP_DigestFinal_ex(shared.get(), digest.data(), nullptr));
    return digest;
}

std::string hmac(std::string digest, std::string_view key, std::span<const std::string_view> parts) {
    const auto check = [](bool succeeded) {
        if (!succeeded) throw std::runtime_error("OpenSSL could not compute an HMAC");
    };
    const auto octets = [](std::string_view text) { return reinterpret_cast<const unsigned char*>(text.data()); };
    static EVP_MAC* const algorithm = EVP_MAC_fetch(nullptr, "HMAC", nullptr);
    check(algorithm != nullptr);
    const Openssl<EVP_MAC_CTX> context(EVP_MAC_CTX_new(algorithm));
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
