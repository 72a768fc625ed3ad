#include "base/crypto/sha256.hpp"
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

void Sha256::update(std::string_view bytes) {
    if (bytes.size() > buffer_.size() - size_) flush();
    if (bytes.size() > buffer_.size())
        return check_sha256(EVP_DigestUpdate(context_.get(), bytes.data(), bytes.size()));
    size_ += bytes.copy(buffer_.data() + size_, bytes.size());
}

void Sha256::update_uint64(std::uint64_t value) {
    for (int shift = 56; shift >= 0; shift -= 8) update_byte(static_cast<char>(value >> shift));
}

void Sha256::update_prefixed(std::string_view bytes) {
    update_uint64(bytes.size());
    update(bytes);
}

Digest Sha256::finish() const {
    thread_local const Context shared(EVP_MD_CTX_new(), &EVP_MD_CTX_free);
    Digest digest{};
    check_sha256(shared && context_ ? EVP_MD_CTX_copy_ex(shared.get(), context_.get()) : init_sha256(shared.get()));
    check_sha256(EVP_DigestUpdate(shared.get(), buffer_.data(), size_));
    check_sha256(EVP_DigestFinal_ex(shared.get(), digest.data(), nullptr));
    return digest;
}

}  // namespace oncegate::base
