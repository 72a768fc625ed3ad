#include "core/record/tokens.hpp"

#include <openssl/crypto.h>
#include <openssl/rand.h>

#include <algorithm>
#include <array>
#include <boost/endian/buffers.hpp>
#include <boost/endian/conversion.hpp>
#include <stdexcept>

#include "base/crypto/hash.hpp"
#include "base/text/encoding.hpp"

namespace oncegate::core {

namespace {

/// The decoded form of a token.
struct TokenBytes {
    std::uint8_t version;
    RecordId id;
    OwnerToken owner;
    boost::endian::big_uint32_buf_t attempt;
};
static_assert(sizeof(TokenBytes) == 53, "the token must have no padding");

constexpr std::uint8_t token_version = 1;

}  // namespace

OwnerToken new_owner_token(std::chrono::system_clock::time_point now) {
    constexpr std::size_t time_bytes = 4;
    constexpr std::size_t random_bytes = sizeof(OwnerToken) - time_bytes;
    // One RAND_bytes() call costs about the same for 32 tokens as for one.
    thread_local std::array<std::uint8_t, 32 * random_bytes> pool{};
    thread_local std::size_t available = 0;
    if (available == 0) {
        if (RAND_bytes(pool.data(), sizeof pool) != 1) throw std::runtime_error("cannot generate random bytes");
        available = pool.size();
    }
    available -= random_bytes;
    OwnerToken token{};
    boost::endian::store_big_u32(token.data(), static_cast<std::uint32_t>(std::chrono::system_clock::to_time_t(now)));
    std::copy_n(pool.data() + available, random_bytes, token.data() + time_bytes);
    OPENSSL_cleanse(pool.data() + available, random_bytes);
    return token;
}

std::string attempt_token(const RecordId& id, const OwnerToken& owner, std::uint32_t attempt) {
    const TokenBytes bytes{token_version, id, owner, boost::endian::big_uint32_buf_t(attempt)};
    return base::encode_base64({reinterpret_cast<const char*>(&bytes), sizeof bytes}, base::Base64::url);
}

std::optional<AttemptId> read_attempt_token(std::string_view token) {
    const auto decoded = base::decode_base64(token, base::Base64::url);
    if (!decoded || decoded->size() != sizeof(TokenBytes)) return std::nullopt;
    TokenBytes bytes{};
    decoded->copy(reinterpret_cast<char*>(&bytes), sizeof bytes);
    if (bytes.version != token_version) return std::nullopt;
    return AttemptId{bytes.id, bytes.owner, bytes.attempt.value()};
}

std::string derived_key(const RecordId& id, std::int64_t created_ms, std::string_view name) {
    base::Sha256 hash;
    hash.update("oncegate derived key 1");
    hash.update(id);
    hash.update_uint64(static_cast<std::uint64_t>(created_ms));
    hash.update(name);
    auto digest = hash.finish();
    digest[6] = static_cast<std::uint8_t>((digest[6] & 0x0FU) | 0x80U);
    digest[8] = static_cast<std::uint8_t>((digest[8] & 0x3FU) | 0x80U);
    constexpr std::size_t uuid_digits = 32;
    auto text = base::to_hex(digest, uuid_digits);
    for (const std::size_t pos : {20U, 16U, 12U, 8U}) text.insert(pos, 1, '-');
    return text;
}

}  // namespace oncegate::core
