#include "core/record/attempt_token.hpp"

#include <boost/endian/buffers.hpp>
#include "base/text/base64.hpp"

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

}  // namespace oncegate::core
