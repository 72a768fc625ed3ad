#include "base/crypto/xaes.hpp"

#include <openssl/crypto.h>

#include <algorithm>
#include <new>
#include <stdexcept>

namespace oncegate::base {
namespace {

constexpr std::size_t derivation_bytes = 12;  // of the nonce; the rest is GCM's

/// Fetched once: looking an algorithm up by name costs more than a small value does.
const EVP_CIPHER* aes_gcm() {
    static const EVP_CIPHER* const cipher = EVP_CIPHER_fetch(nullptr, "AES-256-GCM", nullptr);
    return cipher;
}
const EVP_CIPHER* aes_blocks() {
    static const EVP_CIPHER* const cipher = EVP_CIPHER_fetch(nullptr, "AES-256-ECB", nullptr);
    return cipher;
}

const unsigned char* octets(std::string_view bytes) { return reinterpret_cast<const unsigned char*>(bytes.data()); }
unsigned char* octets(char* bytes) { return reinterpret_cast<unsigned char*>(bytes); }

/// CMAC's first subkey from an encrypted zero block (SP 800-38B §6.1).
template <std::size_t size>
void double_in_field(std::array<unsigned char, size>& block) {
    const bool carry = (block[0] & 0x80U) != 0;
    for (std::size_t i = 0; i < size; ++i) {
        const unsigned next = i + 1 < size ? block[i + 1] : 0U;
        block[i] = static_cast<unsigned char>((block[i] << 1U) | (next >> 7U));
    }
    if (carry) block[size - 1] ^= 0x87U;
}

}  // namespace

/// The key of one value; wiped when it goes.
struct Xaes::Derived {
    std::array<unsigned char, key_bytes> bytes{};
    Derived() = default;
    ~Derived() { OPENSSL_cleanse(bytes.data(), bytes.size()); }
    Derived(const Derived&) = delete;
    Derived& operator=(const Derived&) = delete;
};

Xaes::Context Xaes::new_context() {
    Context context(EVP_CIPHER_CTX_new());
    if (!context) throw std::bad_alloc();
    return context;
}

Xaes::Xaes(const std::array<std::uint8_t, key_bytes>& key) : blocks_(new_context()), gcm_(new_context()) {
    const std::array<unsigned char, block_bytes> zeros{};
    int size = 0;
    if (aes_blocks() == nullptr || aes_gcm() == nullptr ||
        EVP_EncryptInit_ex(blocks_.get(), aes_blocks(), nullptr, key.data(), nullptr) != 1 ||
        EVP_CIPHER_CTX_set_padding(blocks_.get(), 0) != 1 ||
        EVP_EncryptUpdate(blocks_.get(), subkey_.data(), &size, zeros.data(), block_bytes) != 1) {
        throw std::runtime_error("OpenSSL offers no AES-256");
    }
    double_in_field(subkey_);
}

Xaes::~Xaes() { OPENSSL_cleanse(subkey_.data(), subkey_.size()); }

/// CMAC of two blocks, a message each: a counter, a label, and half the nonce. A message of one whole block is
/// encrypted with the first subkey added, and that is all.
bool Xaes::derive(std::string_view nonce, Derived& key) {
    std::array<unsigned char, 2 * block_bytes> messages{};
    for (unsigned char half = 0; half < 2; ++half) {
        auto* message = messages.data() + half * block_bytes;
        message[1] = static_cast<unsigned char>(half + 1);  // the counter, in two bytes
        message[2] = 'X';                                   // the label; a zero byte follows
        std::copy_n(octets(nonce), derivation_bytes, message + 4);
        for (std::size_t i = 0; i < block_bytes; ++i) message[i] ^= subkey_[i];
    }
    int size = 0;
    return EVP_EncryptUpdate(blocks_.get(), key.bytes.data(), &size, messages.data(),
                             static_cast<int>(messages.size())) == 1;
}

bool Xaes::seal(std::string_view nonce, std::string_view associated, std::string_view plain, char* out) {
    Derived key;
    if (nonce.size() != nonce_bytes || !derive(nonce, key)) return false;
    auto* gcm = gcm_.get();
    const auto* iv = octets(nonce) + derivation_bytes;
    int size = 0;
    return EVP_EncryptInit_ex(gcm, aes_gcm(), nullptr, key.bytes.data(), iv) == 1 &&
           EVP_EncryptUpdate(gcm, nullptr, &size, octets(associated), static_cast<int>(associated.size())) == 1 &&
           EVP_EncryptUpdate(gcm, octets(out), &size, octets(plain), static_cast<int>(plain.size())) == 1 &&
           EVP_EncryptFinal_ex(gcm, octets(out) + plain.size(), &size) == 1 &&
           EVP_CIPHER_CTX_ctrl(gcm, EVP_CTRL_GCM_GET_TAG, tag_bytes, out + plain.size()) == 1;
}

bool Xaes::open(std::string_view nonce, std::string_view associated, std::string_view sealed, char* out) {
    Derived key;
    if (nonce.size() != nonce_bytes || sealed.size() < tag_bytes || !derive(nonce, key)) return false;
    auto* gcm = gcm_.get();
    const auto* iv = octets(nonce) + derivation_bytes;
    const auto plain_bytes = sealed.size() - tag_bytes;
    std::array<char, tag_bytes> tag{};
    sealed.copy(tag.data(), tag.size(), plain_bytes);
    int size = 0;
    return EVP_DecryptInit_ex(gcm, aes_gcm(), nullptr, key.bytes.data(), iv) == 1 &&
           EVP_DecryptUpdate(gcm, nullptr, &size, octets(associated), static_cast<int>(associated.size())) == 1 &&
           EVP_DecryptUpdate(gcm, octets(out), &size, octets(sealed), static_cast<int>(plain_bytes)) == 1 &&
           EVP_CIPHER_CTX_ctrl(gcm, EVP_CTRL_GCM_SET_TAG, tag_bytes, tag.data()) == 1 &&
           EVP_DecryptFinal_ex(gcm, octets(out) + plain_bytes, &size) == 1;
}

}  // namespace oncegate::base
