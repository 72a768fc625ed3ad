#include "base/crypto/xaes.hpp"

#include <openssl/crypto.h>

#include <openssl/core_names.h>
#include <algorithm>
#include <stdexcept>
#include <string>

namespace oncegate::base {
namespace {

constexpr std::size_t derivation_bytes = 12;  // nonce bytes used for key derivation; the rest is the GCM IV

/// Returns OpenSSL's AES-256-GCM cipher. It is cached because the lookup takes longer than encrypting a small value.
const EVP_CIPHER* aes_gcm() {
    static const EVP_CIPHER* const cipher = EVP_CIPHER_fetch(nullptr, "AES-256-GCM", nullptr);
    return cipher;
}
const unsigned char* octets(std::string_view bytes) { return reinterpret_cast<const unsigned char*>(bytes.data()); }
unsigned char* octets(char* bytes) { return reinterpret_cast<unsigned char*>(bytes); }

}  // namespace

/// A per-message key that is wiped on destruction.
struct Xaes::DerivedKey {
    std::array<unsigned char, key_bytes> bytes{};
    DerivedKey() = default;
    ~DerivedKey() { OPENSSL_cleanse(bytes.data(), bytes.size()); }
    DerivedKey(const DerivedKey&) = delete;
    DerivedKey& operator=(const DerivedKey&) = delete;
};

Xaes::Xaes(const std::array<std::uint8_t, key_bytes>& key) {
    static EVP_MAC* const cmac = EVP_MAC_fetch(nullptr, "CMAC", nullptr);
    if (cmac != nullptr) cmac_.reset(EVP_MAC_CTX_new(cmac));
    std::string cipher = "AES-256-CBC";
    const std::array parameters{OSSL_PARAM_construct_utf8_string(OSSL_MAC_PARAM_CIPHER, cipher.data(), 0),
                                OSSL_PARAM_construct_end()};
    if (!cmac_ || !gcm_ || aes_gcm() == nullptr ||
        EVP_MAC_init(cmac_.get(), key.data(), key.size(), parameters.data()) != 1) {
        throw std::runtime_error("OpenSSL could not initialize AES-256");
    }
}

/// Derives the per-message key from `nonce`. Returns false if OpenSSL fails.
/// Each half of the key is the CMAC of a 16-bit counter, the label "X", a zero byte and the first half of the nonce.
bool Xaes::derive(std::string_view nonce, DerivedKey& key) {
    std::array<unsigned char, key_bytes / 2> block{0, 0, 'X', 0};
    std::copy_n(octets(nonce), derivation_bytes, block.begin() + 4);
    for (std::size_t offset = 0; offset < key_bytes; offset += block.size()) {
        ++block[1];
        std::size_t size = 0;
        if (EVP_MAC_init(cmac_.get(), nullptr, 0, nullptr) != 1 ||
            EVP_MAC_update(cmac_.get(), block.data(), block.size()) != 1 ||
            EVP_MAC_final(cmac_.get(), key.bytes.data() + offset, &size, block.size()) != 1)
            return false;
    }
    return true;
}

bool Xaes::seal(std::string_view nonce, std::string_view associated, std::string_view plaintext, char* out) {
    DerivedKey key;
    if (nonce.size() != nonce_bytes || !derive(nonce, key)) return false;
    auto* gcm = gcm_.get();
    const auto* iv = octets(nonce) + derivation_bytes;
    int size = 0;
    return EVP_EncryptInit_ex(gcm, aes_gcm(), nullptr, key.bytes.data(), iv) == 1 &&
           EVP_EncryptUpdate(gcm, nullptr, &size, octets(associated), static_cast<int>(associated.size())) == 1 &&
           EVP_EncryptUpdate(gcm, octets(out), &size, octets(plaintext), static_cast<int>(plaintext.size())) == 1 &&
           EVP_EncryptFinal_ex(gcm, octets(out) + plaintext.size(), &size) == 1 &&
           EVP_CIPHER_CTX_ctrl(gcm, EVP_CTRL_GCM_GET_TAG, tag_bytes, out + plaintext.size()) == 1;
}

bool Xaes::open(std::string_view nonce, std::string_view associated, std::string_view ciphertext, char* out) {
    DerivedKey key;
    if (nonce.size() != nonce_bytes || ciphertext.size() < tag_bytes || !derive(nonce, key)) return false;
    auto* gcm = gcm_.get();
    const auto* iv = octets(nonce) + derivation_bytes;
    const auto plaintext_size = ciphertext.size() - tag_bytes;
    std::array<char, tag_bytes> tag{};
    ciphertext.copy(tag.data(), tag.size(), plaintext_size);
    int size = 0;
    return EVP_DecryptInit_ex(gcm, aes_gcm(), nullptr, key.bytes.data(), iv) == 1 &&
           EVP_DecryptUpdate(gcm, nullptr, &size, octets(associated), static_cast<int>(associated.size())) == 1 &&
           EVP_DecryptUpdate(gcm, octets(out), &size, octets(ciphertext), static_cast<int>(plaintext_size)) == 1 &&
           EVP_CIPHER_CTX_ctrl(gcm, EVP_CTRL_GCM_SET_TAG, tag_bytes, tag.data()) == 1 &&
           EVP_DecryptFinal_ex(gcm, octets(out) + plaintext_size, &size) == 1;
}

}  // namespace oncegate::base
