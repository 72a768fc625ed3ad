#include "core/record/owner_token.hpp"

#include <openssl/rand.h>

#include <algorithm>
#include <array>
#include <boost/endian/conversion.hpp>
#include <stdexcept>

namespace oncegate::core {

OwnerToken new_owner_token(std::chrono::system_clock::time_point now) {
    constexpr std::size_t time_bytes = 4;
    constexpr std::size_t random_bytes = sizeof(OwnerToken) - time_bytes;
    // A call to the generator costs about the same for one token as for many.
    thread_local std::array<unsigned char, 64 * random_bytes> random{};
    thread_local std::size_t unused = 0;
    if (unused == 0) {
        if (RAND_bytes(random.data(), sizeof random) != 1) throw std::runtime_error("cannot generate random bytes");
        unused = random.size();
    }
    unused -= random_bytes;
    OwnerToken token{};
    boost::endian::store_big_u32(token.data(), static_cast<std::uint32_t>(std::chrono::system_clock::to_time_t(now)));
    std::copy_n(random.begin() + unused, random_bytes, token.begin() + time_bytes);
    return token;
}

}  // namespace oncegate::core
