#include "core/record/log_id.hpp"
#include <stdexcept>
#include "base/crypto/openssl.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::core {
namespace {

constexpr std::size_t fingerprint_digits = 16;

base::Digest key_from_secret(std::string_view secret) {
    base::Sha256 hash;
    hash.update(secret);
    return hash.finish();
}

/// Encrypts or decrypts the 16 bytes at `block` with AES-256.
LogIdCodec::IdPrefix aes_block(const base::Digest& key, const std::uint8_t* block, bool encrypt) {
    thread_local const base::Openssl<EVP_CIPHER_CTX> context(EVP_CIPHER_CTX_new());
    // Pass the cipher only on the first call in each thread. OpenSSL reallocates the context's state whenever a cipher
    // is passed.
    const auto* cipher = EVP_CIPHER_CTX_get0_cipher(context.get()) == nullptr ? EVP_aes_256_ecb() : nullptr;
    LogIdCodec::IdPrefix out{};
    if (!context || EVP_CipherInit_ex2(context.get(), cipher, key.data(), nullptr, encrypt ? 1 : 0, nullptr) != 1 ||
        EVP_Cipher(context.get(), out.data(), block, sizeof out) <= 0) {
        throw std::runtime_error("AES-256 operation failed in OpenSSL");
    }
    return out;
}

}  // namespace

LogIdCodec::LogIdCodec(std::string_view secret) : keys_{key_from_secret(secret)}, current_(keys_.data()) {}

void LogIdCodec::set_shared_secret(std::string_view secret) {
    if (has_shared_secret_.test_and_set()) return;
    keys_.back() = key_from_secret(secret);
    current_.store(&keys_.back(), std::memory_order_release);
}

std::string LogIdCodec::encode_record(const RecordId& id) const {
    return base::to_hex(aes_block(*current_.load(std::memory_order_acquire), id.data(), /*encrypt=*/true));
}

std::optional<LogIdCodec::IdPrefix> LogIdCodec::decode(std::string_view log_id) const {
    const auto block = base::from_hex<IdPrefix>(log_id);
    if (!block) return std::nullopt;
    return aes_block(*current_.load(std::memory_order_acquire), block->data(), /*encrypt=*/false);
}

std::string LogIdCodec::hash_fingerprint(const base::Digest& fingerprint) const {
    base::Sha256 sha;
    sha.update(*current_.load(std::memory_order_acquire));
    sha.update(fingerprint);
    return base::to_hex(sha.finish(), fingerprint_digits);
}

}  // namespace oncegate::core
