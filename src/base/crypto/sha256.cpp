#include "base/crypto/sha256.hpp"

namespace oncegate::base {

// OpenSSL 3 would rather have all hashing done through EVP, which allocates, locks and looks parameters up for each
// hash: twice the time for the short values that are hashed here.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"

Sha256::Sha256() { SHA256_Init(&state_); }

void Sha256::update(std::string_view bytes) { SHA256_Update(&state_, bytes.data(), bytes.size()); }

Digest Sha256::finish() {
    Digest digest{};
    SHA256_Final(digest.data(), &state_);
    return digest;
}

#pragma GCC diagnostic pop

void Sha256::update_prefixed(std::string_view bytes) {
    std::array<char, 8> length{};
    auto rest = static_cast<std::uint64_t>(bytes.size());
    for (std::size_t i = length.size(); i-- > 0; rest >>= 8) length[i] = static_cast<char>(rest & 0xFF);
    update({length.data(), length.size()});
    update(bytes);
}

std::string to_hex(const Digest& digest, std::size_t digits) {
    constexpr std::string_view alphabet = "0123456789abcdef";
    std::string out(digits, '0');
    for (std::size_t i = 0; i < digits; ++i) {
        const unsigned byte = digest[i / 2];
        out[i] = alphabet[i % 2 == 0 ? byte >> 4 : byte & 0xF];
    }
    return out;
}

}  // namespace oncegate::base
