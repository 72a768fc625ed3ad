#include "core/record/owner_token.hpp"

#include <openssl/crypto.h>
#include <openssl/rand.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <stdexcept>

namespace oncegate::core {

namespace {

constexpr std::size_t time_bytes = 4;
constexpr std::size_t random_bytes = std::tuple_size_v<core::OwnerToken> - time_bytes;

/// Drawn many at a time: OpenSSL takes as long for one token as for these.
class RandomBytes {
 public:
    /// Puts `random_bytes` fresh ones at `out`, and forgets them.
    void take(std::uint8_t* out) {
        if (used_ == drawn_.size()) {
            if (RAND_bytes(drawn_.data(), static_cast<int>(drawn_.size())) != 1)
                throw std::runtime_error("no randomness");
            used_ = 0;
        }
        std::copy_n(drawn_.data() + used_, random_bytes, out);
        OPENSSL_cleanse(drawn_.data() + used_, random_bytes);
        used_ += random_bytes;
    }

 private:
    std::array<std::uint8_t, 32 * random_bytes> drawn_{};
    std::size_t used_ = drawn_.size();
};

}  // namespace

core::OwnerToken new_owner_token(std::chrono::system_clock::time_point now) {
    thread_local RandomBytes random;
    core::OwnerToken token{};
    const auto since = std::chrono::duration_cast<std::chrono::seconds>(now.time_since_epoch()).count();
    const auto seconds = static_cast<std::uint32_t>(since);
    for (std::size_t i = 0; i < time_bytes; ++i) token[i] = static_cast<std::uint8_t>(seconds >> (24 - 8 * i));
    random.take(token.data() + time_bytes);
    return token;
}

}  // namespace oncegate::core
