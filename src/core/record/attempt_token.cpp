#include "core/record/attempt_token.hpp"

#include <openssl/evp.h>

#include <algorithm>
#include <vector>

#include "base/text/base64.hpp"

namespace oncegate::core {

namespace {

/// Says how the rest is laid out, should that ever change: id, owner, attempt in big-endian.
constexpr std::uint8_t layout = 1;

}  // namespace

std::string attempt_token(const RecordId& id, const OwnerToken& owner, std::uint32_t attempt) {
    std::vector<std::uint8_t> bytes{layout};
    bytes.insert(bytes.end(), id.begin(), id.end());
    bytes.insert(bytes.end(), owner.begin(), owner.end());
    for (const unsigned shift : {24U, 16U, 8U, 0U})
        bytes.push_back(static_cast<std::uint8_t>(attempt >> shift & 0xFFU));

    std::vector<std::uint8_t> encoded((bytes.size() + 2) / 3 * 4 + 1);
    const int length = EVP_EncodeBlock(encoded.data(), bytes.data(), static_cast<int>(bytes.size()));
    std::string text(encoded.begin(), encoded.begin() + length);
    std::replace(text.begin(), text.end(), '+', '-');
    std::replace(text.begin(), text.end(), '/', '_');
    text.erase(text.find_last_not_of('=') + 1);
    return text;
}

std::optional<NamedAttempt> read_attempt_token(std::string_view token) {
    constexpr std::size_t token_bytes = 71;
    if (token.size() != token_bytes) return std::nullopt;
    std::string standard(token);
    std::replace(standard.begin(), standard.end(), '-', '+');
    std::replace(standard.begin(), standard.end(), '_', '/');
    const auto bytes = base::decode_base64(standard);
    if (bytes.has_error() || static_cast<std::uint8_t>(bytes->front()) != layout) return std::nullopt;

    NamedAttempt named;
    auto next = bytes->begin() + 1;
    const auto take = [&next](auto& into) {
        for (auto& byte : into) byte = static_cast<std::uint8_t>(*next++);
    };
    take(named.id);
    take(named.owner);
    std::array<std::uint8_t, 4> attempt{};
    take(attempt);
    for (const auto byte : attempt) named.attempt = named.attempt << 8 | byte;
    // Spare bits of the last character, and characters of the other alphabet, would be further names of it.
    if (attempt_token(named.id, named.owner, named.attempt) != token) return std::nullopt;
    return named;
}

}  // namespace oncegate::core
