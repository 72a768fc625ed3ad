#include "core/record/owner_token.hpp"

#include <openssl/rand.h>

#include <boost/endian/conversion.hpp>
#include <stdexcept>

namespace oncegate::core {

OwnerToken new_owner_token(std::chrono::system_clock::time_point now) {
    constexpr std::size_t time_bytes = 4;
    OwnerToken token{};
    boost::endian::store_big_u32(token.data(), static_cast<std::uint32_t>(std::chrono::system_clock::to_time_t(now)));
    if (RAND_bytes(token.data() + time_bytes, sizeof token - time_bytes) != 1)
        throw std::runtime_error("cannot generate random bytes");
    return token;
}

}  // namespace oncegate::core
